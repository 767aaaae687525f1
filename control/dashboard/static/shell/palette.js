// The command palette, which finds pages, kinds, namespaces, applications, pods and nodes by name.
import { kinds } from "../client/discovery.js";
import { useCall, useLive } from "../client/hooks.js";
import { signOut } from "../client/login.js";
import { may } from "../client/rights.js";
import { hello } from "../client/socket.js";
import { useModal } from "../ui/dialog.js";
import { Icon } from "../ui/icons.js";
import { html, useEffect, useState } from "../vendor/core.js";
import { overlay } from "./keyboard.js";
import { selectNamespace } from "./namespaces.js";
import { href, namespace, navigate, objectHref } from "./router.js";
import { mainSections } from "./sections.js";
import { toggleTheme } from "./theme.js";

const OBJECTS_MAX = 6;
const COMMANDS_MAX = 30;

/** @typedef {{title: string, detail: string, icon: string, aliases?: string[], run: () => void}} Command */

/**
 * Return the commands that match, with exact matches first.
 * @param {string} search In lower case.
 */
function matchingCommands(search) {
  /** @type {Command[]} */
  const commands = [
    ...mainSections().map(({ title, icon, path }) => ({
      title,
      icon,
      detail: "Page",
      run: () => navigate(href(path)),
    })),
    { title: "Switch theme", icon: "moon", detail: "Command", run: toggleTheme },
    {
      title: "Keyboard shortcuts",
      icon: "keyboard",
      detail: "Command",
      run: () => void (overlay.value = "help"),
    },
    { title: "Sign out", icon: "signOut", detail: "Command", run: signOut },
  ];
  if (!search) return commands;
  for (const { title, resource, group, shortNames } of kinds.value) {
    if (!may("list", resource, namespace.value)) continue;
    const run = () => navigate(href(["resources", resource]));
    commands.push({
      title,
      icon: resource,
      detail: `Kind ${group && `in ${group}`}`,
      aliases: shortNames,
      run,
    });
  }
  for (const title of hello.value?.namespaces ?? []) {
    commands.push({
      title,
      icon: "namespaces",
      detail: "Select namespace",
      run: () => selectNamespace(title),
    });
  }
  // Spaces do not count, so "volume snap" finds VolumeSnapshots.
  const wanted = search.replaceAll(" ", "");
  /** @param {Command} command */
  function rank({ title, aliases }) {
    const text = title.toLowerCase().replaceAll(" ", "");
    return text === wanted || aliases?.includes(wanted) ? 0 : text.indexOf(wanted) + 1 || Infinity;
  }
  return commands
    .filter((command) => rank(command) < Infinity)
    .sort((a, b) => rank(a) - rank(b))
    .slice(0, COMMANDS_MAX);
}

/**
 * @param {string} search
 * @returns {Command[]}
 */
function useMatchingObjects(search) {
  const query = { namespace: namespace.value, search, offset: 0, limit: OBJECTS_MAX };
  const options = { identity: String(Boolean(search)) };
  /** @param {string} resource @param {string} scope */
  const table = (resource, scope) =>
    search && may("list", resource, scope)
      ? { table: { ...query, resource, namespace: scope, sortColumn: -1, skipsCells: true } }
      : null;
  const applications = useCall(
    "Overview/Applications",
    search ? { ...query, grouped: true } : null,
    options,
  ).data;
  const pods = useLive(table("pods", query.namespace), options).data;
  const nodes = useLive(table("nodes", ""), options).data;
  /** @param {TableWindow | undefined} data @param {string} resource @param {string} kind */
  const rows = (data, resource, kind) =>
    (data?.rows ?? []).map((row) => ({ ...row, resource, kind }));
  return [
    ...(applications?.applications ?? []).map(
      (/** @type {ApplicationSummary} */ item) => item.object,
    ),
    ...rows(pods, "pods", "Pod"),
    ...rows(nodes, "nodes", "Node"),
  ].map((object) => ({
    title: object.name,
    icon: object.resource,
    detail: object.namespace ? `${object.kind} in ${object.namespace}` : object.kind,
    run: () => navigate(objectHref(object)),
  }));
}

export function Palette() {
  const [text, setText] = useState("");
  const [position, setPosition] = useState(0);
  const search = text.trim().toLowerCase();
  const commands = [...matchingCommands(search), ...useMatchingObjects(search)];
  const selected = Math.min(position, commands.length - 1);
  const close = () => overlay.value === "palette" && (overlay.value = "");
  useEffect(() => {
    document.getElementById(`command-${selected}`)?.scrollIntoView({ block: "nearest" });
  }, [selected]);

  /** @param {Command | undefined} command */
  function run(command) {
    if (!command) return;
    close();
    command.run();
  }

  /** @param {KeyboardEvent} event */
  function onKeyDown(event) {
    if (event.key === "Enter") run(commands[selected]);
    else if (event.key === "ArrowDown") setPosition((selected + 1) % commands.length || 0);
    else if (event.key === "ArrowUp")
      setPosition(Math.max(selected > 0 ? selected - 1 : commands.length - 1, 0));
    else return;
    event.preventDefault();
  }

  /** @param {{currentTarget: HTMLInputElement}} event */
  function onInput(event) {
    setText(event.currentTarget.value);
    setPosition(0);
  }

  return html`
    <dialog class="palette" aria-label="Command palette" ...${useModal(close)}>
      <div class="palette-field">
        <${Icon} name="search" />
        <input role="combobox" aria-label="Go to" aria-expanded="true" aria-controls="commands"
          aria-activedescendant=${selected >= 0 ? `command-${selected}` : undefined}
          placeholder="Go to a page, kind, application, pod or node" spellcheck=${false}
          value=${text} onInput=${onInput} onKeyDown=${onKeyDown} />
        <kbd>Esc</kbd>
      </div>
      <ul id="commands" role="listbox" aria-label="Results">
        ${commands.map(
          (command, index) => html`
          <li id="command-${index}" role="option" aria-selected=${index === selected}
            onClick=${() => run(command)} onMouseMove=${() => setPosition(index)}>
            <${Icon} name=${command.icon} />
            <span class="truncate">${command.title}</span>
            <span class="muted">${command.detail}</span>
          </li>
        `,
        )}
      </ul>
      ${!commands.length && html`<p class="palette-empty muted">Nothing has this name.</p>`}
    </dialog>
  `;
}
