// The merged logs of some pods. Only the lines in view are rendered.
import { route, setQuery } from "../shell/router.js";
import { Button, SearchField, Select, Switch } from "../ui/controls.js";
import { count, date, dateAndTime, plural, timeOfDay } from "../ui/format.js";
import { EmptyState, ErrorState, Loading, NoMatches, Warnings } from "../ui/states.js";
import { isPhone } from "../ui/viewport.js";
import { html, useLayoutEffect, useMemo, useRef, useState } from "../vendor/core.js";
import { LINES_MAX, useLogLines } from "./log-lines.js";
import { UNLIMITED, usePeriod } from "./period.js";

const LINE_PX = 20;
const LINES_RENDERED = 160;
/** A phone wraps lines, so their heights differ, and it renders all that it shows. */
const WRAPPED_LINES_MAX = 500;
const LINES_ABOVE = 30;
const COLORS = 6;
const SOURCE_CHARACTERS_MAX = 36;

/**
 * @param {{target: Partial<Target> & {labelSelector?: string}, containers?: string[],
 *   ifEmpty?: string}} props `ifEmpty` explains an empty log to which nothing will be added.
 */
export function LogViewer({ target, containers = [], ifEmpty }) {
  const { q: search = "", regex, container = "", follow } = route.value.query;
  const period = usePeriod(UNLIMITED.name);
  const pattern = regex ? search : search.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");
  const request = { ...target, container, pattern, ignoreCase: true, follow: follow !== "0" };
  const { lines, dropped, warnings, caughtUp, error } = useLogLines(request, period.seconds);

  let content = html`<${LogLines} lines=${lines} dropped=${dropped} highlight=${regex ? "" : search} byContainer=${target.resource === "pods"} />`;
  if (error) content = html`<${ErrorState} error=${error} />`;
  else if (!lines.length && !caughtUp) content = html`<${Loading} />`;
  else if (!lines.length && search) content = html`<${NoMatches} search=${search} />`;
  else if (!lines.length)
    content = html`<${EmptyState} icon="logs" title="No log lines">${ifEmpty || (request.follow && "New lines appear here as they are written.")}<//>`;
  return html`
    <div class="toolbar">
      <${SearchField} label="Search logs" value=${search} onChange=${(/** @type {string} */ q) => setQuery({ q })} />
      <${Select} ...${period.select} />
      ${
        containers.length > 1 &&
        html`
        <${Select} label="Container" value=${container} options=${[["", "All containers"], ...containers.map((name) => [name, name])]}
          onChange=${(/** @type {string} */ name) => setQuery({ container: name })} />
      `
      }
      <${Switch} checked=${Boolean(regex)} onChange=${(/** @type {boolean} */ on) => setQuery({ regex: on ? "1" : "" })}>Regular expression<//>
      <${Switch} checked=${request.follow} onChange=${(/** @type {boolean} */ on) => setQuery({ follow: on ? "" : "0" })}>Follow<//>
      <span class="spacer" />
      <span class="muted">${lines.length < LINES_MAX ? plural(lines.length, "line") : `The last ${count(LINES_MAX)} lines`}</span>
      <${Button} variant="quiet" icon="download" label="Download these lines" disabled=${!lines.length} onClick=${() => download(lines, target.name || target.namespace || "")} />
    </div>
    <${Warnings} warnings=${warnings} />
    <div class="card fill logs">${content}</div>
  `;
}

/** @param {{lines: LogLine[], dropped: number, highlight: string, byContainer: boolean}} props */
function LogLines({ highlight, byContainer, ...latest }) {
  const scroller = useRef(/** @type {HTMLElement | null} */ (null));
  // The number of the first line in view, counting dropped lines, or null to stay at the end.
  const [anchor, setAnchor] = useState(/** @type {number | null} */ (null));
  const wraps = isPhone.value;
  // Wrapped lines are held while the user reads, because dropping one would move the others.
  const held = useRef(latest);
  if (!wraps || anchor === null) held.current = latest;
  const { lines, dropped } = held.current;
  const lastDropped = useRef(dropped);
  const sources = useMemo(() => sourcesOf(lines, byContainer), [lines]);

  useLayoutEffect(() => {
    const element = /** @type {HTMLElement} */ (scroller.current);
    if (anchor === null) element.scrollTop = element.scrollHeight;
    else if (dropped > lastDropped.current)
      element.scrollTop -= (dropped - lastDropped.current) * LINE_PX;
    lastDropped.current = dropped;
  }, [lines, anchor === null, wraps]);

  /** @param {{currentTarget: HTMLElement}} event */
  function onScroll({ currentTarget: { scrollTop, scrollHeight, clientHeight } }) {
    const isAtEnd = scrollHeight - scrollTop - clientHeight < LINE_PX;
    setAnchor(isAtEnd ? null : dropped + Math.floor(scrollTop / LINE_PX));
  }

  const showsDates = date(lines[0].timeNs / 1e9) !== date(Date.now() / 1000);
  const rendered = wraps ? WRAPPED_LINES_MAX : LINES_RENDERED;
  const first = Math.max(
    anchor === null || wraps ? lines.length - rendered : anchor - dropped - LINES_ABOVE,
    0,
  );
  const style = {
    height: `${lines.length * LINE_PX}px`,
    paddingTop: `${first * LINE_PX}px`,
    "--source-width": `${sources.width}ch`,
  };
  return html`
    <div class="log-scroll mono" ref=${scroller} onScroll=${onScroll} tabindex="0" role="region" aria-label="Log lines">
      <div style=${wraps ? {} : style}>
        ${wraps && first > 0 && html`<p class="log-line muted">Search or download to see earlier lines.</p>`}
        ${lines.slice(first, first + rendered).map(
          (line, index) => html`
          <div key=${dropped + first + index} class="log-line ${line.stderr ? "stderr" : ""}">
            <time class="muted" title=${dateAndTime(line.timeNs / 1e9)}>${showsDates && `${date(line.timeNs / 1e9)} `}${timeOfDay(line.timeNs / 1e9)}</time>
            <span class="log-source truncate" title="${line.pod}, container ${line.container}" style=${{ color: colorOf(sources.name(line)) }}>${sources.name(line)}</span>
            <span>${marked(line.text, highlight)}</span>
          </div>
        `,
        )}
      </div>
    </div>
    ${anchor !== null && html`<${Button} icon="down" onClick=${() => setAnchor(null)}>Latest lines<//>`}
  `;
}

/**
 * Return how to name the source of a line, and the length of the longest name.
 * @param {LogLine[]} lines
 * @param {boolean} byContainer
 */
function sourcesOf(lines, byContainer) {
  const containerOfPod = new Map(lines.map(({ pod, container }) => [pod, container]));
  const isAmbiguous = lines.some(({ pod, container }) => containerOfPod.get(pod) !== container);
  /** @param {LogLine} line */
  const name = ({ pod, container }) =>
    byContainer ? container : isAmbiguous ? `${pod}/${container}` : pod;
  return {
    name,
    width: Math.min(Math.max(...lines.map((line) => name(line).length)), SOURCE_CHARACTERS_MAX),
  };
}

/** @param {string} source */
function colorOf(source) {
  const hash = [...source].reduce(
    (sum, character) => (sum * 31 + character.charCodeAt(0)) % 9973,
    0,
  );
  return `var(--series-${hash % COLORS})`;
}

/** Mark the first occurrence of a word. @param {string} text @param {string} word */
function marked(text, word) {
  const start = word ? text.toLowerCase().indexOf(word.toLowerCase()) : -1;
  if (start < 0) return text;
  const end = start + word.length;
  return html`${text.slice(0, start)}<mark>${text.slice(start, end)}</mark>${text.slice(end)}`;
}

/** @param {LogLine[]} lines @param {string} name */
function download(lines, name) {
  const texts = lines.map(
    ({ timeNs, pod, container, text }) =>
      `${new Date(timeNs / 1e6).toISOString()} ${pod}/${container} ${text}\n`,
  );
  const href = URL.createObjectURL(new Blob(texts, { type: "text/plain" }));
  Object.assign(document.createElement("a"), { href, download: `${name}.log` }).click();
  URL.revokeObjectURL(href);
}
