// The tabs of a page. The selected tab is the parameter "tab" of the address.
import { href, navigate, route } from "../shell/router.js";
import { html } from "../vendor/core.js";
import { Loading } from "./states.js";

/**
 * @typedef {object} Tab
 * @property {string} id
 * @property {string} title
 * @property {() => Markup} render
 * @property {boolean} [shown] If present, the tab is left out unless this is true. Undefined means
 *   that the user's rights are not known yet.
 */

/** @param {{tabs: Tab[]}} props */
export function Tabs({ tabs }) {
  const shown = tabs.filter((tab) => !("shown" in tab) || tab.shown);
  const requested = tabs.find((tab) => tab.id === route.value.query.tab);
  const isPending = requested && "shown" in requested && requested.shown === undefined;
  const selected = requested && shown.includes(requested) ? requested : shown[0];
  /** @param {Tab} tab */
  const select = (tab) => navigate(href(route.value.path, { tab: tab === shown[0] ? "" : tab.id }));

  /** @param {KeyboardEvent} event */
  function onKeyDown(event) {
    const step = { ArrowRight: 1, ArrowLeft: -1 }[event.key];
    if (!step || event.altKey) return;
    const next = shown[(shown.indexOf(selected) + step + shown.length) % shown.length];
    select(next);
    document.getElementById(`tab-${next.id}`)?.focus();
  }

  return html`
    <div class="tabs" role="tablist" onKeyDown=${onKeyDown}>
      ${shown.map(
        (tab) => html`
        <button key=${tab.id} id="tab-${tab.id}" role="tab" aria-selected=${tab === selected}
          tabindex=${tab === selected ? 0 : -1} onClick=${() => select(tab)}>${tab.title}</button>
      `,
      )}
    </div>
    <div key=${selected.id} class="tab-panel" role="tabpanel" aria-labelledby="tab-${selected.id}">
      ${isPending ? html`<${Loading} />` : selected.render()}
    </div>
  `;
}
