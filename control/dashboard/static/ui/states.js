// What is shown instead of content: while it loads, if there is none, and after an error.
import { html } from "../vendor/core.js";
import { sentence } from "./format.js";
import { Icon } from "./icons.js";

export function Loading() {
  return html`<div class="loading" role="progressbar" aria-label="Loading"><span /><span /><span /></div>`;
}

/** @param {{icon: string, title: string, tone?: string, children?: Markup}} props */
export function EmptyState({ icon, title, tone = "", children }) {
  return html`
    <div class="state">
      <span class="tile ${tone}"><${Icon} name=${icon} /></span>
      <strong>${title}</strong>
      ${children && html`<p>${children}</p>`}
    </div>
  `;
}

/** @type {Record<number, {icon: string, title: string, tone?: string}>} */
const ERRORS = {
  0: { icon: "warning", title: "No connection", tone: "warning" },
  400: { icon: "warning", title: "The request is not valid", tone: "warning" },
  403: { icon: "secrets", title: "You do not have access" },
  404: { icon: "search", title: "Not found" },
  501: { icon: "unknown", title: "Not available in this cluster" },
  503: { icon: "progressing", title: "Waiting for the cluster", tone: "warning" },
  504: { icon: "progressing", title: "Waiting for the cluster", tone: "warning" },
};

/** @param {{error: Failure}} props */
export function ErrorState({ error }) {
  const appearance = ERRORS[error.code] ?? {
    icon: "warning",
    title: "Something went wrong",
    tone: "bad",
  };
  return html`<${EmptyState} ...${appearance}>${sentence(error.message)}<//>`;
}

/** Stands for a page that the user may not use. @param {{children: Markup}} props */
export function NoAccess({ children }) {
  return html`<section class="card"><${EmptyState} ...${ERRORS[403]}>${children}<//></section>`;
}

/**
 * Render loaded data, or else its error or a placeholder.
 * @template T
 * @param {import("../client/hooks.js").Loaded<T>} loaded
 * @param {(data: T) => Markup} render
 */
export function whenLoaded({ data, error }, render) {
  if (error) return html`<${ErrorState} error=${error} />`;
  return data === undefined ? html`<${Loading} />` : render(data);
}

/** @param {{tone?: "warning" | "bad" | "info", children: Markup}} props */
export function Notice({ tone = "warning", children }) {
  return html`
    <div class="notice ${tone}" role=${tone === "bad" ? "alert" : undefined}>
      <${Icon} name=${tone === "info" ? "hint" : "warning"} /><div>${children}</div>
    </div>
  `;
}

/** @param {{warnings?: string[]}} props */
export function Warnings({ warnings = [] }) {
  return warnings.map((warning) => html`<${Notice}>${sentence(warning)}<//>`);
}

/** @param {{search: string}} props */
export function NoMatches({ search }) {
  return html`<${EmptyState} icon="search" title="No matches">Nothing here matches “${search}”.<//>`;
}
