// The dialog that drains a node. It shows a dry run for the chosen options, and then the progress.
import { subscribe } from "../client/socket.js";
import { Snippet } from "../panels/diagnosis.js";
import { Button } from "../ui/controls.js";
import { Dialog } from "../ui/dialog.js";
import { plural, sentence } from "../ui/format.js";
import { Loading, Notice, Warnings } from "../ui/states.js";
import { html, useLayoutEffect, useRef, useState } from "../vendor/core.js";

const LINES_MAX = 1_000;
const OPTIONS = /** @type {const} */ ([
  ["force", "--force", "Also delete pods that no controller replaces"],
  ["deleteEmptyDirData", "--delete-emptydir-data", "Also evict pods that lose emptyDir data"],
]);

/** @typedef {{line: string, warning?: string, pod?: string}} Line */
/** @typedef {{lines: Line[], claims?: string[], done?: boolean, error?: Failure}} Progress */

/**
 * Run a drain for as long as the component exists, and again if `action` changes.
 * @param {object} action
 * @param {boolean} isStopped Cancels the drain, and keeps its lines.
 * @returns {Progress}
 */
function useDrain(action, isStopped) {
  const key = JSON.stringify(action);
  const [state, setState] = useState({ key, progress: /** @type {Progress} */ ({ lines: [] }) });
  useLayoutEffect(() => {
    if (isStopped) return;
    /** @type {Progress} */
    let progress = { lines: [] };
    /** @param {Partial<Progress>} change */
    const update = (change) => setState({ key, progress: (progress = { ...progress, ...change }) });
    update({});
    return subscribe(
      { action },
      {
        once: true,
        onData: ({ claims, ...line }) =>
          update(claims ? { claims } : { lines: [...progress.lines, line].slice(-LINES_MAX) }),
        onDone: () => update({ done: true }),
        onError: (error) => update({ error }),
      },
    ).cancel;
  }, [key, isStopped]);
  return state.key === key ? state.progress : { lines: [] };
}

/** @param {import("./confirmation.js").ActionProps} props */
export function DrainDialog({ target, onClose }) {
  const [options, setOptions] = useState({ force: false, deleteEmptyDirData: false });
  const [stage, setStage] = useState(/** @type {"dryRun" | "started" | "stopped"} */ ("dryRun"));
  const dryRun = stage === "dryRun";
  const progress = useDrain({ verb: "drain", ...target, ...options, dryRun }, stage === "stopped");
  const flags = OPTIONS.filter(([name]) => options[name]).map(([, flag]) => flag);
  const isRunning = stage === "started" && !progress.done && !progress.error;
  // This button takes the place of "Drain", so the second half of a double click lands on it.
  /** @param {MouseEvent} event */
  const end = ({ detail }) => detail < 2 && (isRunning ? setStage("stopped") : onClose());

  let footer = html`<${Button} key="end" onClick=${end}>${isRunning ? "Stop draining" : "Done"}<//>`;
  if (dryRun)
    footer = html`
      <${Button} autofocus onClick=${onClose}>Cancel<//>
      <${Button} key="end" variant="danger" disabled=${!progress.done} onClick=${() => setStage("started")}>Drain<//>
    `;
  return html`
    <${Dialog} title=${dryRun ? `Drain ${target.name}?` : `Drain ${target.name}`} footer=${footer} onClose=${onClose} 
      persistent=${isRunning && "Leaving this page would stop the drain. To do that, press “Stop draining” first."}>
      ${
        dryRun
          ? html`
        <p>This cordons the node <strong>${target.name}</strong> and evicts its pods, within their disruption budgets. Pods of DaemonSets, volumes and published ports stay.</p>
        <${Consequences} ...${progress} command=${["holdfast drain", target.name, "--move-volumes --ignore-daemonsets", ...flags].join(" ")} />
        <div class="choices">
          ${OPTIONS.map(
            ([name, flag, text]) => html`
            <label class="choice">
              <input type="checkbox" checked=${options[name]} onChange=${() => setOptions({ ...options, [name]: !options[name] })} />
              <span class="choice-text">${text}<code class="muted">${flag}</code></span>
            </label>
          `,
          )}
        </div>
        <${DryRun} ...${progress} />
      `
          : html`<${DrainProgress} ...${progress} isRunning=${isRunning} />`
      }
    <//>
  `;
}

/**
 * What the user must know before a drain. It comes first, so that a phone shows it.
 * @param {Progress & {command: string}} props
 */
function Consequences({ lines, claims, done, command }) {
  if (!done) return null;
  return html`
    ${
      claims &&
      html`
      <${Notice}>
        <strong>${plural(claims.length, "volume")} would stay on this node.</strong> ${claims.length === 1 ? "Its" : "Their"} pods, such as a database's, cannot run elsewhere, and are down until you uncordon the node.
      <//>
      <pre class="code output short" tabindex="0" role="region" aria-label="Volumes that stay">${claims.join("\n")}</pre>
    `
    }
    <${Warnings} warnings=${lines.flatMap(({ warning }) => warning ?? [])} />
    ${claims && html`<p>To move the data first, run this instead:</p><${Snippet} text=${command} />`}
  `;
}

/** @param {Progress} props */
function DryRun({ lines, done, error }) {
  if (error) return html`<${Notice} tone="bad">${sentence(error.message)}<//>`;
  if (!done) return html`<${Loading} />`;
  const pods = lines.flatMap(({ pod }) => pod ?? []);
  return html`
    <h3>Dry run: ${pods.length ? plural(pods.length, "pod") : "no pods"} would be evicted</h3>
    ${pods.length > 0 && html`<pre class="code output" tabindex="0" role="region" aria-label="Pods to evict">${pods.join("\n")}</pre>`}
  `;
}

/** @param {Progress & {isRunning: boolean}} props */
function DrainProgress({ lines, done, error, isRunning }) {
  const output = useRef(/** @type {HTMLElement | null} */ (null));
  useLayoutEffect(() => void output.current?.scrollTo(0, output.current.scrollHeight), [lines]);
  let outcome = html`<${Notice}>The drain was stopped. Evicted pods do not come back, and a cordoned node stays cordoned.<//>`;
  if (isRunning)
    outcome = html`<p class="row"><span class="spinner" />Draining. Keep this page open until it ends.</p>`;
  else if (error) outcome = html`<${Notice} tone="bad">${sentence(error.message)}<//>`;
  else if (done)
    outcome = html`<${Notice} tone="info">The node is drained. Uncordon it when it should run pods again.<//>`;
  return html`
    <div role="status">${outcome}</div>
    <pre class="code output" ref=${output} tabindex="0" role="log" aria-label="Progress">${lines.map(({ line }) => line).join("\n") || " "}</pre>
  `;
}
