"""Copies and edits of protobuf messages."""

from holdfast.api.messages import copy_of, remove_where
from holdfast.api.meta.v1.meta_pb2 import ObjectMeta, OwnerReference


def test_removing_from_a_copy_keeps_the_order_and_the_original() -> None:
    names = ["x", "a", "x", "x", "b", "x"]
    original = ObjectMeta(finalizers=names, ownerReferences=[OwnerReference(uid=n) for n in names])
    copy = copy_of(original)
    remove_where(copy.finalizers, lambda name: name == "x")
    remove_where(copy.ownerReferences, lambda owner: owner.uid == "x")
    assert copy.finalizers == [owner.uid for owner in copy.ownerReferences] == ["a", "b"]
    assert original.finalizers == [owner.uid for owner in original.ownerReferences] == names
