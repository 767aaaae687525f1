// Who has which role where, with the dialogs that add a user, grant a role and take access away.
import {
  AddUserDialog,
  GrantDialog,
  RemoveRoleDialog,
  RevokeDialog,
  TokenDialog,
  bindingsOf,
  placeOf,
} from "../actions/users.js";
import { BINDINGS } from "../client/discovery.js";
import { useListing } from "../client/hooks.js";
import { isAdministrator, may } from "../client/rights.js";
import { hello } from "../client/socket.js";
import { namespace, objectHref, route, setQuery } from "../shell/router.js";
import { Button, SearchField, Switch } from "../ui/controls.js";
import { useDialog } from "../ui/dialog.js";
import { date, dateAndTime, plural } from "../ui/format.js";
import { Card, PageHeader } from "../ui/layout.js";
import { EmptyState, NoMatches, Warnings, whenLoaded } from "../ui/states.js";
import { PlainTable } from "../ui/table.js";
import { html } from "../vendor/core.js";

/** @typedef {{subject: AccessSubject, open: import("../ui/dialog.js").OpenDialog}} SubjectProps */

export function UsersPage() {
  const { q: search = "", system } = route.value.query;
  const selected = namespace.value;
  /** @type {import("../client/hooks.js").Listing<UsersReply>} */
  const users = useListing({ verb: "users", namespace: selected, search, system: Boolean(system) });
  const [dialog, open] = useDialog(users.reload, { roles: users.data?.roles ?? [] });
  const mayGrant = users.data && may("create", BINDINGS, selected);
  /** @param {AccessSubject} subject */
  const row = (subject) => [
    html`<${SubjectName} subject=${subject} />`,
    html`<${Grants} subject=${subject} open=${open} />`,
    html`<${SubjectActions} subject=${subject} open=${open} />`,
  ];
  return html`
    <${PageHeader} title="Users" subtitle=${selected ? `Who has a role in namespace ${selected}` : "Who has which role, and where"}>
      <${SearchField} label="Search users" value=${search} onChange=${(/** @type {string} */ q) => setQuery({ q })} />
      <${Switch} checked=${Boolean(system)} onChange=${(/** @type {boolean} */ on) => setQuery({ system: on ? "1" : "" })}>Built-in<//>
      ${mayGrant && html`<${Button} onClick=${() => open(GrantDialog)}>Grant a role<//>`}
      ${mayGrant && may("create", "serviceaccounts/token", selected) && html`<${Button} variant="primary" icon="plus" onClick=${() => open(AddUserDialog)}>Add a user<//>`}
    <//>
    <${Warnings} warnings=${users.data?.warnings} />
    <${Card} flush>
      ${whenLoaded(users, ({ subjects }) => {
        if (subjects.length)
          return html`<${PlainTable} label="Users" titles=${["Name", "Roles", "Actions"]} rows=${subjects.map(row)} />`;
        if (search) return html`<${NoMatches} search=${search} />`;
        return html`<${EmptyState} icon="user" title="Nobody has a role here">Add a user, or grant a role to a user or group of your identity provider.<//>`;
      })}
    <//>
    ${dialog}
  `;
}

/** @param {{subject: AccessSubject}} props */
function SubjectName({ subject }) {
  const { kind, name, namespace, user, isMissing, revokedTime, certificateExpiry } = subject;
  return html`
    <span class="two-lines">
      <span class="row">
        <strong class="wrapped">${name}</strong>
        ${user === hello.value?.user && html`<span class="badge info">You</span>`}
        ${isMissing && html`<span class="badge warning">Revoked or deleted</span>`}
        ${revokedTime > 0 && !certificateExpiry && html`<span class="badge warning">Certificates revoked</span>`}
      </span>
      <span class="muted">
        ${kind === "ServiceAccount" ? `Service account in ${namespace}` : kind}
        ${certificateExpiry > 0 && `, was issued a certificate until ${date(certificateExpiry)}`}
        ${revokedTime > 0 && `. Certificates from before ${dateAndTime(revokedTime)} do not work.`}
      </span>
    </span>
  `;
}

/** @param {SubjectProps} props */
function Grants({ subject, open }) {
  const { grants, grantCount } = subject;
  if (!grantCount) return html`<span class="muted">None of its own</span>`;
  return html`
    ${grants.map((grant) => {
      const { namespace, binding: name, role } = grant;
      const resource = bindingsOf(namespace);
      const mayRemove =
        !grant.isBuiltIn && may(grant.isShared ? "update" : "delete", resource, namespace, name);
      return html`
        <div class="row grant">
          <span><a href=${objectHref({ resource, namespace, name })}><strong>${role}</strong></a> in ${placeOf(namespace)}</span>
          ${mayRemove && html`<${Button} variant="quiet" icon="close" label="Remove ${role} in ${placeOf(namespace)}" onClick=${() => open(RemoveRoleDialog, { subject, grant })} />`}
        </div>
      `;
    })}
    ${grantCount > grants.length && html`<p class="muted">And ${plural(grantCount - grants.length, "more role")}. Select a namespace.</p>`}
  `;
}

/** @param {SubjectProps} props */
function SubjectActions({ subject, open }) {
  const { kind, name, user, isMissing } = subject;
  /** @param {string} verb @param {string} resource */
  const mayOnAccount = (verb, resource) =>
    kind === "ServiceAccount" && !isMissing && may(verb, resource, subject.namespace, name);
  const mayRevoke = kind === "User" ? isAdministrator() : mayOnAccount("delete", "serviceaccounts");
  return html`
    <div class="toolbar">
      ${may("create", BINDINGS, namespace.value) && html`<${Button} onClick=${() => open(GrantDialog, { subject })}>Grant<//>`}
      ${mayOnAccount("create", "serviceaccounts/token") && html`<${Button} onClick=${() => open(TokenDialog, { subject })}>New token<//>`}
      ${mayRevoke && user !== hello.value?.user && html`<${Button} onClick=${() => open(RevokeDialog, { subject })}>Revoke<//>`}
    </div>
  `;
}
