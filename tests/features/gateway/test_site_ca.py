"""The issuer cluster-ca stays the same in a restored cluster, until that rotates its CA."""

import random

from holdfast.api.features.gateway.site_ca import STANDS_FOR
from holdfast.api.tls import certificates, keys
from holdfast.control.access.ca import CertificateLifetimes, assemble_ca, generate_ca
from holdfast.control.features.gateway.certificates import site_ca


def new_ca():
    return generate_ca("holdfast", lambda: 1.8e9, random.Random(1), CertificateLifetimes())


def roots(ca, stored):
    return [item.x509.public_key() for item in site_ca.issuer(ca, stored).trust.certificates]


def restored(old, new):
    secret = site_ca.secret_to_write(old, None)
    del secret.metadata.annotations[STANDS_FOR]
    return site_ca.secret_to_write(new, secret)


def test_a_restored_cluster_signs_with_the_root_of_its_original():
    old, new = new_ca(), new_ca()
    stored = restored(old, new)
    assert site_ca.secret_to_write(new, stored) is None
    leaf = site_ca.issuer(new, stored).issue_for_hosts(keys.new().public_key(), ["a.test"], 60)
    trusted = site_ca.issuer(old, None).certificate.x509
    certificates.from_pem(leaf).x509.verify_directly_issued_by(trusted)


def test_a_rotation_overlaps_with_the_restored_root_and_then_retires_it():
    old, new, rotated = new_ca(), new_ca(), new_ca()
    stored = restored(old, new)
    bundle = new.trust.successor((rotated.certificate, new.certificate), rotated.certificate)
    switching = assemble_ca(bundle, (rotated.key, new.key), new.clock, new.rng)
    assert roots(switching, stored) == roots(rotated, None) + roots(old, None)
    assert site_ca.secret_to_write(switching, stored) is None
    assert roots(rotated, stored) == roots(rotated, None)
    assert roots(rotated, site_ca.secret_to_write(rotated, stored)) == roots(rotated, None)


def test_a_damaged_secret_is_written_again():
    stored = restored(new_ca(), ca := new_ca())
    stored.data["tls.key"] = keys.to_pem(keys.new())
    assert roots(ca, stored) == roots(ca, None)
    assert site_ca.secret_to_write(ca, stored) is not None
