// The notice in a dialog that changes only one object of a site or a Compose project.
import { applicationOf } from "../client/applications.js";
import { objectHref } from "../shell/router.js";
import { Notice } from "../ui/states.js";
import { html } from "../vendor/core.js";

const TASKS = {
  undo: ["The other services stay as they are.", "Undo a release of the whole application"],
  remove: [
    "The rest stays, and the next deploy may create it again.",
    "Remove the whole application",
  ],
};

/** @param {{object: any, task: "undo" | "remove"}} props */
export function PartNotice({ object, task }) {
  const application = applicationOf(object);
  const [consequence, link] = TASKS[task];
  return (
    application &&
    html`
    <${Notice}>
      This affects only one part of the application <strong>${application.name}</strong>. ${consequence}${" "}
      <a class="underlined" href=${objectHref(application, { task })}>${link}</a>
    <//>
  `
  );
}
