// The building blocks of a page.
import { html, useEffect } from "../vendor/core.js";
import { Icon } from "./icons.js";

/**
 * The heading of a page. It also sets the title of the browser's tab.
 * @param {{title: string, icon?: string, crumbs?: {text: string, href: string}[], badge?: Markup,
 *   subtitle?: Markup, children?: Markup}} props The children are controls, shown on the right.
 */
export function PageHeader({ title, icon, crumbs, badge, subtitle, children }) {
  useEffect(() => void (document.title = `${title} · Holdfast`), [title]);
  return html`
    ${
      crumbs &&
      html`
      <nav class="crumbs" aria-label="Breadcrumbs">
        ${crumbs.map(({ text, href }) => html`<a href=${href}>${text}</a><${Icon} name="right" />`)}
      </nav>
    `
    }
    <div class="page-header">
      ${icon && html`<span class="tile info"><${Icon} name=${icon} /></span>`}
      <div class="page-title">
        <div class="row"><h1>${title}</h1>${badge}</div>
        ${subtitle && html`<p class="muted">${subtitle}</p>`}
      </div>
      <div class="toolbar">${children}</div>
    </div>
  `;
}

/**
 * @param {{title?: string, aside?: Markup, flush?: boolean, children: Markup}} props `aside` is
 *   shown to the right of the title, and `flush` leaves out the padding around the children.
 */
export function Card({ title, aside, flush, children }) {
  return html`
    <section class="card">
      ${title && html`<div class="card-header"><h2>${title}</h2>${aside}</div>`}
      <div class=${flush ? "card-flush" : "card-body"}>${children}</div>
    </section>
  `;
}

/** Names and values. Those without a value are left out. @param {{facts: [string, Markup][]}} props */
export function Facts({ facts }) {
  return html`<dl class="facts">${facts.map(([name, value]) => (value ? html`<dt>${name}</dt><dd>${value}</dd>` : null))}</dl>`;
}

/** A bar that is filled to `value` of `total`. @param {{value: number, total: number, tone?: string}} props */
export function Bar({ value, total, tone = "info" }) {
  const percent = total ? Math.min((100 * value) / total, 100) : 0;
  return html`<span class="bar"><span class=${tone} style=${{ width: `${percent}%`, minWidth: value ? "2px" : "0" }} /></span>`;
}
