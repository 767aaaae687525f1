// Forms whose values go to an action of the control node, and whose errors appear at their fields.
import { request } from "../client/socket.js";
import { html, useId, useLayoutEffect, useState } from "../vendor/core.js";
import { Select } from "./controls.js";
import { sentence } from "./format.js";

/** A rejection that the form's fields already show. */
export class FieldsRejected extends Error {}

/** @param {Record<string, string>} defaults The value of each field until the user changes it. */
export function useForm(defaults) {
  const [edits, setEdits] = useState(/** @type {Record<string, string>} */ ({}));
  const [causes, setCauses] = useState(/** @type {FailureCause[]} */ ([]));
  const [rejections, setRejections] = useState(0);
  const values = { ...defaults, ...edits };
  useLayoutEffect(() => {
    const first = document.querySelector(".field.invalid :is(input, select, textarea)");
    if (first instanceof HTMLElement) first.focus();
    first?.scrollIntoView({ block: "center" });
  }, [rejections]);

  return {
    values,
    /** Return the properties of a Field. @param {string} name */
    field: (name) => ({
      value: values[name],
      error: causes.find(({ field }) => field === name)?.message,
      onChange(/** @type {string} */ value) {
        setEdits((previous) => ({ ...previous, [name]: value }));
        setCauses((previous) => previous.filter(({ field }) => field !== name));
      },
    }),
    /**
     * Run an action with the values, and return its reply. Throws FieldsRejected or an ApiError.
     * @param {string} verb
     * @param {object} [more] Further fields, or converted ones.
     */
    async submit(verb, more) {
      try {
        return await request({ action: { ...values, ...more, verb } });
      } catch (failure) {
        const { causes: found = [] } = /** @type {Failure} */ (failure);
        setCauses(found);
        setRejections(rejections + 1);
        const isShown = found.length && found.every(({ field = "" }) => field in values);
        throw isShown ? new FieldsRejected(/** @type {Failure} */ (failure).message) : failure;
      }
    },
  };
}

/**
 * A labelled input, a list of `options`, or a text of several `rows`. Other properties go to it.
 * @param {{label: string, value: string, onChange: (value: string) => void, error?: string,
 *   hint?: Markup, options?: string[][], rows?: number}} props
 */
export function Field({ label, value, onChange, error, hint, options, rows, ...attributes }) {
  const id = useId();
  const note = error ? sentence(error) : hint;
  const shared = {
    id,
    value,
    "aria-invalid": Boolean(error),
    "aria-describedby": note ? `${id}-note` : undefined,
    ...attributes,
  };
  return html`
    <div class="field ${error ? "invalid" : ""}">
      <label for=${id}>${label}</label>
      ${
        options
          ? html`<${Select} options=${options} onChange=${onChange} ...${shared} />`
          : html`<${rows ? "textarea" : "input"} class="input" rows=${rows} autocomplete="off" autocapitalize="none" spellcheck=${false}
              onInput=${(/** @type {any} */ event) => onChange(event.currentTarget.value)} ...${shared} />`
      }
      ${note && html`<p id="${id}-note" class="field-note">${note}</p>`}
    </div>
  `;
}
