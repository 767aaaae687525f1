// The applications' certificates, and for administrators the cluster's own with their rotation.
import { Confirmation } from "../actions/confirmation.js";
import { kindOf } from "../client/discovery.js";
import { useCall, useListing } from "../client/hooks.js";
import { isAdministrator } from "../client/rights.js";
import { request } from "../client/socket.js";
import { HealthCell, REFRESH_MS } from "../panels/kind-card.js";
import { namespace, objectHref } from "../shell/router.js";
import { Button } from "../ui/controls.js";
import { useDialog } from "../ui/dialog.js";
import { count, date, duration, sentence } from "../ui/format.js";
import { Card, PageHeader } from "../ui/layout.js";
import { EmptyState, Notice, whenLoaded } from "../ui/states.js";
import { PlainTable } from "../ui/table.js";
import { html } from "../vendor/core.js";

/** A certificate that nothing renews is marked this long before it expires. */
const SOON_S = 14 * 86400;
/** The kinds of credentials, with the effect of a rotation. @type {Record<string, {title: string, effect?: string}>} */
const CREDENTIALS = {
  ca: {
    title: "Certificate authority",
    effect:
      "Machines get new certificates without downtime. Every kubeconfig needs the new CA and a new certificate, and the rotation says what it waits for. At its end, login links' sessions are signed out.",
  },
  "token-key": {
    title: "Token signing key",
    effect:
      "Pods get new tokens without a restart. Tokens that you have given to people or to outside programs stop working at the end, so issue new ones.",
  },
  "encryption-key": {
    title: "Encryption key",
    effect: "Secrets are encrypted again with a new key, while the cluster keeps working.",
  },
  user: { title: "User" },
  node: { title: "Node" },
};

/** @param {string} kind */
const titleOf = (kind) => CREDENTIALS[kind]?.title ?? kind;

export function CertificatesPage() {
  return html`
    <${PageHeader} title="Certificates" subtitle=${namespace.value && `Applications of namespace ${namespace.value}`} />
    <${ApplicationCertificates} />
    ${isAdministrator() && html`<${ClusterCredentials} />`}
  `;
}

/** @param {{time: number, isSoon: boolean}} props */
function Expiry({ time, isSoon }) {
  const leftS = time - Date.now() / 1000;
  const tone = leftS < 0 ? "badge bad" : isSoon ? "badge warning" : "muted";
  return html`<time>${date(time)}</time> <span class="nowrap ${tone}">${leftS < 0 ? "Expired" : `in ${duration(leftS)}`}</span>`;
}

function ApplicationCertificates() {
  /** @type {import("../client/hooks.js").Listing<{certificates: CertificateRow[], total: number}>} */
  const listing = useListing({ verb: "certificates", namespace: namespace.value });
  /** @param {CertificateRow} certificate */
  const row = ({
    hosts,
    secret,
    namespace,
    problems,
    isOrdered,
    expiry,
    issuer,
    renewal,
    users,
  }) => [
    html`<span class="two-lines"><strong>${hosts.join(", ")}</strong><span class="muted">Secret ${secret} in ${namespace}</span></span>`,
    html`<${HealthCell} health=${problems.length ? "Degraded" : isOrdered ? "Progressing" : "Healthy"} message=${problems.map(sentence).join(" ")} />`,
    expiry > 0 &&
      html`<${Expiry} time=${expiry} isSoon=${(!issuer || problems.length > 0) && expiry - Date.now() / 1000 < SOON_S} />`,
    issuer
      ? `From ${issuer}, ${renewal ? `on ${date(renewal)}` : "being ordered"}`
      : "Not by Holdfast",
    users.map(
      (user) =>
        html`<div><a href=${objectHref(user)}>${kindOf(user.resource)?.kind} ${user.name}</a></div>`,
    ),
  ];
  return html`
    <${Card} title="Applications" flush>
      ${whenLoaded(listing, ({ certificates, total }) =>
        total
          ? html`
          <${PlainTable} label="Applications" titles=${["Hosts", "Health", "Expires", "Renewal", "Used by"]} rows=${certificates.map(row)} />
          ${total > certificates.length && html`<p class="card-note">Only ${certificates.length} of ${count(total)} are shown. Select a namespace.</p>`}`
          : html`
          <${EmptyState} icon="certificates" title="No host has a certificate">
            Choose HTTPS when you deploy an image, or add <code class="nowrap">--issuer letsencrypt</code> to <code class="nowrap">holdfast expose --host</code>.
          <//>`,
      )}
    <//>
  `;
}

function ClusterCredentials() {
  /** @type {import("../client/hooks.js").Loaded<CredentialsReply>} */
  const loaded = useCall("Rotation/ListCredentials", {}, { refreshMs: REFRESH_MS });
  const [dialog, open] = useDialog();
  const rotations = loaded.data?.rotations ?? [];
  const running = rotations.filter(({ phase }) => phase !== "Completed");
  /** @param {ClusterCredential} credential */
  function renewalOf({ kind, state, renewal }) {
    if (!CREDENTIALS[kind]?.effect) return renewal || "Automatic";
    if (state !== "InUse" || running.some(({ key }) => key === kind)) return "Being rotated";
    const last = rotations.find(({ key }) => key === kind)?.phaseSinceS;
    return html`<div class="toolbar"><${Button} onClick=${() => open(RotateDialog, { kind })}>Rotate<//>${last ? html`<span class="muted">Last on ${date(last)}</span>` : null}</div>`;
  }
  /** @param {ClusterCredential} credential */
  const row = (credential) => [
    html`
      <span class="two-lines">
        <span class="row"><strong>${titleOf(credential.kind)}</strong>${credential.state !== "InUse" && html`<span class="badge">${credential.state}</span>`}</span>
        <span class="muted wrapped">${credential.name}</span>
      </span>
    `,
    credential.expiresAtS
      ? html`<${Expiry} time=${credential.expiresAtS} isSoon=${credential.expiresSoon} />`
      : "Never",
    renewalOf(credential),
  ];
  return html`
    ${running.map(
      ({ key, phase, waits }) => html`
      <${Notice} tone=${waits.some(({ step }) => step) ? "warning" : "info"}>
        <strong>The ${titleOf(key).toLowerCase()} is being rotated: ${phase}</strong>
        ${waits.map(({ message, step }) => html`<p>${sentence(message)} ${sentence(step)}</p>`)}
      <//>
    `,
    )}
    <${Card} title="Cluster" flush>
      ${whenLoaded(loaded, ({ credentials }) => html`<${PlainTable} label="Cluster" titles=${["Name", "Expires", "Renewal"]} rows=${credentials.map(row)} />`)}
    <//>
    ${dialog}
  `;
}

/** @param {{kind: string, onClose: () => void}} props */
function RotateDialog({ kind, onClose }) {
  async function run() {
    await request({ action: { verb: "rotate", key: kind } });
    return "The rotation has begun.";
  }
  return html`
    <${Confirmation} title="Rotate the ${titleOf(kind).toLowerCase()}?" verb="Rotate" danger run=${run} onClose=${onClose}>
      <p>${CREDENTIALS[kind].effect}</p>
      <p>A rotation cannot be cancelled, and goes on if you close this page.</p>
    <//>
  `;
}
