// The dialogs of the page of users.
import { BINDINGS, CLUSTER_BINDINGS } from "../client/discovery.js";
import { may } from "../client/rights.js";
import { hello, request } from "../client/socket.js";
import { Snippet } from "../panels/diagnosis.js";
import { namespace } from "../shell/router.js";
import { Button } from "../ui/controls.js";
import { Dialog } from "../ui/dialog.js";
import { Field, useForm } from "../ui/form.js";
import { date, sentence } from "../ui/format.js";
import { Notice, Warnings } from "../ui/states.js";
import { toast } from "../ui/toasts.js";
import { html, useState } from "../vendor/core.js";
import { Confirmation, FormDialog, useSubmission } from "./confirmation.js";

/** Only administrators can act as the service accounts of this namespace. */
const PROTECTED_NAMESPACE = "kube-system";
const LIFETIMES = [
  ["1", "1 day"],
  ["30", "30 days"],
  ["90", "90 days"],
  ["365", "1 year"],
];
/** @type {Record<string, string>} */
const ROLE_HINTS = {
  view: "Reads most objects, but no Secrets.",
  edit: "Deploys and changes applications, and reads Secrets.",
  admin: "Can do what edit can, and grants roles to others.",
  "cluster-admin": "Can do anything to any object.",
};

/** @typedef {{subject: AccessSubject, roles: string[], onClose: () => void}} UserDialogProps */
/** @typedef {ReturnType<typeof useForm>} Form */
/** @typedef {{changes?: string[], warnings?: string[]}} GrantReport */
/** @typedef {{token: string, expiry: number, kubeconfig: string} & GrantReport} Issued */

/** @param {string} scope A namespace, or "" for the cluster. */
export const bindingsOf = (scope) => (scope ? BINDINGS : CLUSTER_BINDINGS);
/** @param {string} scope */
export const placeOf = (scope) => scope || "the whole cluster";
/** @param {AccessSubject} subject */
const keyOf = ({ kind, namespace, name }) => ({ kind, namespace, name });
const roleDefaults = () => ({ role: "view", scope: namespace.value || "default" });

/** @param {{form: Form, roles: string[]}} props */
function RoleFields({ form: { field, values }, roles }) {
  const names = new Set([...(hello.value?.namespaces ?? []), roleDefaults().scope]);
  const scopes = [...names].map((name) => [name, `Namespace ${name}`]);
  if (may("create", CLUSTER_BINDINGS)) scopes.unshift(["", "The whole cluster"]);
  return html`
    <${Field} label="Role" ...${field("role")} options=${roles.map((name) => [name, name])} hint=${ROLE_HINTS[values.role]} />
    <${Field} label="Where" ...${field("scope")} options=${scopes} />
  `;
}

/** @param {{home: string}} props */
function AccountNotice({ home }) {
  return (
    home !== PROTECTED_NAMESPACE &&
    html`<${Notice} tone="info">Whoever has the role edit in <strong>${home}</strong> can act as this service account, and so use its roles.<//>`
  );
}

/** @param {GrantReport} props */
function Consequences({ changes = [], warnings }) {
  return html`
    ${changes.map((change) => html`<${Notice} tone="info">${change}<//>`)}
    <${Warnings} warnings=${warnings} />
  `;
}

/** Without a subject, it asks for one. @param {Omit<UserDialogProps, "subject"> & {subject?: AccessSubject}} props */
export function GrantDialog({ subject, roles, onClose }) {
  const form = useForm({ ...roleDefaults(), ...(!subject && { kind: "User", name: "" }) });
  const title = subject ? `Grant a role to ${subject.name}` : "Grant a role";
  const granted = `The role ${form.values.role} was granted.`;
  const [report, setReport] = useState(/** @type {GrantReport | null} */ (null));
  const submission = useSubmission(async () => {
    const reply = await form.submit("grant-role", subject && keyOf(subject));
    if (submission.isShown() && (reply.changes.length || reply.warnings.length))
      return setReport(reply);
    toast([granted, ...reply.warnings.map(sentence)].join(" "));
    if (submission.isShown()) onClose();
  });
  if (report)
    return html`
      <${Dialog} title=${title} footer=${html`<${Button} variant="primary" onClick=${onClose}>Done<//>`} onClose=${onClose}>
        <p>${granted}</p>
        <${Consequences} ...${report} />
      <//>
    `;
  return html`
    <${FormDialog} title=${title} verb="Grant" submission=${submission} onClose=${onClose}>
      ${
        !subject &&
        html`
        <${Field} label="To" ...${form.field("kind")} options=${[
          ["User", "A user"],
          ["Group", "A group"],
        ]} />
        <${Field} label="Name" ...${form.field("name")} hint="As it appears in the certificate, or comes from your identity provider." />
      `
      }
      <${RoleFields} form=${form} roles=${roles} />
      ${subject?.namespace && html`<${AccountNotice} home=${subject.namespace} />`}
    <//>
  `;
}

/** @param {UserDialogProps} props */
export function AddUserDialog({ roles, onClose }) {
  const form = useForm({ name: "", ...roleDefaults(), days: "90" });
  const mayProtect = may("create", "serviceaccounts/token", PROTECTED_NAMESPACE);
  const home = (mayProtect === false && form.values.scope) || PROTECTED_NAMESPACE;
  return html`
    <${IssueDialog} title="Add a user" verb="Add" action="add-user" form=${form} account=${{ namespace: home }} onClose=${onClose}>
      <${Field} label="Name" ...${form.field("name")} autofocus hint="The user is a service account in ${home}, and signs in with a token." />
      <${RoleFields} form=${form} roles=${roles} />
      <${AccountNotice} home=${home} />
    <//>
  `;
}

/** @param {UserDialogProps} props */
export function TokenDialog({ subject, onClose }) {
  return html`
    <${IssueDialog} title="New token for ${subject.name}" verb="Create" action="create-token" form=${useForm({ days: "90" })} account=${keyOf(subject)} onClose=${onClose}>
      <p>Earlier tokens stay valid until they expire, or until you revoke the account.</p>
    <//>
  `;
}

/**
 * A form whose action returns a token, which then replaces the form.
 * @param {{title: string, verb: string, action: string, form: Form, account: object,
 *   onClose: () => void, children: Markup}} props
 */
function IssueDialog({ title, verb, action, form, account, onClose, children }) {
  const [issued, setIssued] = useState(/** @type {Issued | null} */ (null));
  const host = location.hostname;
  const submission = useSubmission(async () => {
    setIssued(await form.submit(action, { ...account, host, days: Number(form.values.days) }));
    if (!submission.isShown())
      toast(`${title}: done, but the token was not shown. Choose “New token” for another.`);
  });
  if (issued)
    return html`
      <${Dialog} title=${title} persistent="The token cannot be shown again. Copy it, and press “Done”." footer=${html`<${Button} variant="primary" onClick=${onClose}>Done<//>`} onClose=${onClose}>
        <p>This token is shown only now. Until ${date(issued.expiry)}, it works on the login page.</p>
        <${Snippet} text=${issued.token} />
        <p><a download="holdfast.kubeconfig" href="data:application/yaml,${encodeURIComponent(issued.kubeconfig)}">Download a kubeconfig</a> with this token for holdfast, kubectl and helm.</p>
        <${Consequences} ...${issued} />
      <//>
    `;
  return html`
    <${FormDialog} title=${title} verb=${verb} submission=${submission} onClose=${onClose}>
      ${children}
      <${Field} label="The token is valid for" ...${form.field("days")} options=${LIFETIMES} />
    <//>
  `;
}

/** @param {UserDialogProps & {grant: RoleGrant}} props */
export function RemoveRoleDialog({ subject, grant: { role, namespace: scope, binding }, onClose }) {
  const isOwn =
    subject.kind === "Group"
      ? hello.value?.groups.includes(subject.name)
      : subject.user === hello.value?.user;
  async function run() {
    await request({ action: { verb: "remove-role", ...keyOf(subject), scope, binding } });
    return `The role ${role} was removed.`;
  }
  return html`
    <${Confirmation} title="Remove this role?" verb="Remove" danger run=${run} onClose=${onClose}>
      <p><strong>${subject.name}</strong> loses the role <strong>${role}</strong> in ${placeOf(scope)} within seconds. Others in the binding ${binding} keep it.</p>
      ${isOwn && html`<${Notice}>This is one of your own roles. You may not be able to grant it again.<//>`}
    <//>
  `;
}

/** @param {UserDialogProps} props */
export function RevokeDialog({ subject, onClose }) {
  const isUser = subject.kind === "User";
  const [keepRoles, setKeepRoles] = useState(false);
  async function run() {
    const { removedRoles } = await request({
      action: { verb: "revoke", ...keyOf(subject), keepRoles },
    });
    const roles = removedRoles ? ` These roles were removed: ${removedRoles}.` : "";
    return `The ${isUser ? "certificates" : "tokens"} of ${subject.name} were revoked.${roles}`;
  }
  return html`
    <${Confirmation} title="Revoke the credentials of ${subject.name}?" verb="Revoke" danger run=${run} onClose=${onClose}>
      <p>
        ${
          isUser
            ? "All certificates issued to this user so far stop working, and their sessions end. A login through an identity provider still works."
            : "This deletes the service account, so all its tokens stop working. Pods that use it lose their access, and new ones cannot start."
        }
      </p>
      <p>A user also loses all roles, so that nobody inherits them with the name.${!isUser && " A program's service account keeps the bindings from its manifests."}</p>
      ${
        isUser &&
        html`
        <div class="choices">
          <label class="choice">
            <input type="checkbox" checked=${keepRoles} onChange=${() => setKeepRoles(!keepRoles)} />
            <span class="choice-text">Keep the roles, because the same person gets a new certificate</span>
          </label>
        </div>
      `
      }
    <//>
  `;
}
