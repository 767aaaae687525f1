// Buttons that turn the pages of a list. The page is the parameter "page" of the address.
import { route, setQuery } from "../shell/router.js";
import { html } from "../vendor/core.js";
import { Button } from "./controls.js";

/** Return the number of the selected page, from 1. */
export const currentPage = () => Math.max(Math.floor(Number(route.value.query.page)) || 1, 1);

/** @param {{page: number, pages: number}} props */
export function Pager({ page, pages }) {
  return html`
    <div class="row">
      <span class="muted spacer">Page ${page} of ${Math.max(pages, page)}</span>
      <${Button} disabled=${page <= 1} onClick=${() => setQuery({ page: String(page - 1) })}>Previous<//>
      <${Button} disabled=${page >= pages} onClick=${() => setQuery({ page: String(page + 1) })}>Next<//>
    </div>
  `;
}
