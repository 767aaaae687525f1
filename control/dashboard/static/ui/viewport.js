// Whether the page has the layout of a phone, for what styles/phone.css cannot change by itself.
import { signal } from "../vendor/core.js";

const query = matchMedia("(max-width: 700px)");

export const isPhone = signal(query.matches);
query.addEventListener("change", () => (isPhone.value = query.matches));
