// The terminal tab of a pod or a workload.
import { useAsync, useLive } from "../client/hooks.js";
import { route, setQuery } from "../shell/router.js";
import { theme } from "../shell/theme.js";
import { Button, Select } from "../ui/controls.js";
import { sentence } from "../ui/format.js";
import { Card } from "../ui/layout.js";
import { EmptyState, ErrorState, Loading, Notice } from "../ui/states.js";
import { html, useEffect, useLayoutEffect, useRef, useState } from "../vendor/core.js";
import { attachShell, createScreen, loadEmulator, terminalTheme } from "./screen.js";

const DEFAULT_CONTAINER = "kubectl.kubernetes.io/default-container";

/** @typedef {"connecting" | "connected" | import("./exec.js").ShellEnd} ShellState */

/** @param {{related: ObjectHealth[]}} props The objects in a workload's tree. */
export function WorkloadTerminal({ related }) {
  const pods = related.filter((item) => item.resource === "pods");
  const first = pods.find((pod) => pod.health === "Healthy") ?? pods[0];
  // The choice must not follow the list, or a rollout would move the user to another shell.
  const initial = useRef(first);
  initial.current ??= first;
  const name = route.value.query.pod ?? initial.current?.name;
  const target = name ? { resource: "pods", namespace: related[0]?.namespace, name } : null;
  /** @type {import("../client/hooks.js").Loaded<LiveObject>} */
  const live = useLive(target && { object: target });
  if (!target)
    return html`<${Card}><${EmptyState} icon="terminal" title="No pods">A terminal needs a running pod.<//><//>`;
  const names = new Set([...pods.map((pod) => pod.name), target.name].sort());
  return html`
    <${PodTerminal} target=${target} pod=${live.data?.object} error=${live.error}>
      <${Select} label="Pod" icon="pods" value=${name} options=${[...names].map((pod) => [pod, pod])}
        onChange=${(/** @type {string} */ pod) => setQuery({ pod, container: "" })} />
    <//>
  `;
}

/**
 * @param {{target: Target, pod: any, error?: Failure, attaches?: boolean, children?: Markup}} props
 *   `pod` is undefined while it loads, and null if it does not exist. With `attaches`, its first
 *   container runs the shell itself. The children are more controls.
 */
export function PodTerminal({ target, pod, error, attaches, children }) {
  const { containers = [], initContainers = [], ephemeralContainers = [] } = pod?.spec ?? {};
  const { status = {}, metadata } = pod ?? {};
  const running = ["containerStatuses", "initContainerStatuses", "ephemeralContainerStatuses"]
    .flatMap((field) => status[field] ?? [])
    .flatMap(({ name, state }) => (state?.running ? name : []));
  const extras = [...initContainers, ...ephemeralContainers].filter(({ name }) =>
    running.includes(name),
  );
  const names = [...containers, ...extras].map(({ name }) => name);
  const preferred = [route.value.query.container, metadata?.annotations?.[DEFAULT_CONTAINER]];
  const wanted = preferred.find((name) => names.includes(name)) ?? names[0];

  // A terminal stays on the screen after its container has stopped or its pod is gone.
  const opened = useRef({ pod: "", container: "" });
  const isRunning = running.includes(wanted);
  if (isRunning) opened.current = { pod: target.name, container: wanted };
  const container = wanted ?? opened.current.container;
  const controls = html`
    ${children}
    ${names.length > 0 && html`<${Select} label="Container" icon="terminal" value=${container} options=${names.map((name) => [name, name])} onChange=${(/** @type {string} */ name) => setQuery({ container: name })} />`}
  `;
  if (opened.current.pod === target.name && opened.current.container === container)
    return html`<${Session} key="${target.name}/${container}" target=${target} container=${container} attaches=${attaches && container === names[0]} isRunning=${isRunning}>${controls}<//>`;

  let content = html`<${EmptyState} icon="terminal" title="The container ${container} is not running">The terminal opens when it starts.<//>`;
  if (error) content = html`<${ErrorState} error=${error} />`;
  else if (pod === undefined) content = html`<${Loading} />`;
  else if (!pod) content = html`<${EmptyState} icon="pods" title="This pod does not exist" />`;
  return html`<div class="toolbar">${controls}</div><div class="card fill">${content}</div>`;
}

/** @param {{target: Target, container: string, attaches?: boolean, isRunning: boolean, children: Markup}} props */
function Session({ target, container, attaches, isRunning, children }) {
  const { data: bundle, error } = useAsync("emulator", loadEmulator);
  const element = useRef(/** @type {HTMLElement | null} */ (null));
  const screen = useRef(/** @type {ReturnType<typeof createScreen> | null} */ (null));
  const [state, setState] = useState(/** @type {ShellState} */ ("connecting"));
  const [attempt, setAttempt] = useState(0);

  useLayoutEffect(() => {
    if (!bundle || !element.current) return;
    screen.current = createScreen(bundle, element.current);
    return screen.current.dispose;
  }, [bundle]);
  useLayoutEffect(() => {
    const terminal = screen.current?.terminal;
    if (!terminal) return;
    setState("connecting");
    // A user who moves through the tabs with the arrow keys keeps the focus there.
    if (!document.querySelector("[role=tab]:focus-visible")) terminal.focus();
    return attachShell(terminal, target, { container, attaches }, setState);
  }, [bundle, attempt]);
  useEffect(() => {
    if (screen.current) screen.current.terminal.options.theme = terminalTheme();
  }, [theme.value]);

  const end = typeof state === "string" ? null : state;
  return html`
    <div class="toolbar">
      ${children}
      <span role="status"><${StateBadge} state=${state} /></span>
      ${end && html`<${Button} icon="restart" disabled=${!isRunning} onClick=${() => setAttempt(attempt + 1)}>Reconnect<//>`}
      <span class="spacer" />
      <span class="muted key-hint"><kbd>Shift</kbd> <kbd>Tab</kbd> leaves the terminal</span>
    </div>
    ${end?.reason === "failed" && html`<${Notice} tone="bad">${sentence(end.detail ?? "")}<//>`}
    ${end && !isRunning && html`<${Notice}>The container ${container} is no longer running.<//>`}
    <div class="card fill terminal-card">
      ${error && html`<${ErrorState} error=${error} />`}
      ${end?.reason === "noShell" && html`<${NoShell} target=${target} container=${container} />`}
      <div class="terminal-screen" ref=${element} hidden=${end?.reason === "noShell"} />
    </div>
  `;
}

/** @param {{state: ShellState}} props */
function StateBadge({ state }) {
  if (state === "connecting")
    return html`<span class="badge"><span class="spinner" />Connecting…</span>`;
  if (state === "connected")
    return html`<span class="badge good"><span class="dot good" />Connected</span>`;
  if (state.reason === "exited")
    return html`<span class="badge ${state.detail === "0" ? "" : "warning"}">Exited with status ${state.detail}</span>`;
  return html`<span class="badge warning">${state.reason === "lost" ? "The connection was lost" : "Not connected"}</span>`;
}

/** @param {{target: Target, container: string}} props */
function NoShell({ target: { namespace, name }, container }) {
  return html`
    <${EmptyState} icon="terminal" title="This image has no shell">
      The container ${container} has neither bash nor sh. You can add a container with tools to the pod:
      <code class="code suggested">holdfast debug -n ${namespace} ${name} -it --image=busybox --target=${container}</code>
    <//>
  `;
}
