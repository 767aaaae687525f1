// An object as text: its YAML, and the output of `holdfast describe`.
import { CopyButton } from "../ui/controls.js";
import { html, useMemo } from "../vendor/core.js";

/** Longer documents are shown without colours, which would take too many elements. */
const HIGHLIGHTED_CHARACTERS_MAX = 200_000;
const YAML_KEY = /(?<=^[ -]{0,80})([\w./][\w./-]*)(?=:(?: |$))/m;
const DESCRIBE_HEADING = /^([A-Z][\w -]*)(?=:)/m;

/** @param {{text: string}} props */
export const YamlView = ({ text }) =>
  html`<${TextDocument} label="YAML" text=${text} keys=${YAML_KEY} />`;

/** @param {{text: string}} props */
export const DescribeView = ({ text }) =>
  html`<${TextDocument} label="Description" text=${text} keys=${DESCRIBE_HEADING} />`;

/** @param {{label: string, text: string, keys: RegExp}} props */
function TextDocument({ label, text, keys }) {
  const content = useMemo(() => {
    if (text.length > HIGHLIGHTED_CHARACTERS_MAX) return text;
    return text
      .split(keys)
      .map((part, index) => (index % 2 ? html`<span class="yaml-key">${part}</span>` : part));
  }, [text]);
  return html`
    <div class="card fill copyable document-card">
      <pre class="document" tabindex="0" role="region" aria-label=${label}>${content}</pre>
      <${CopyButton} text=${text} />
    </div>
  `;
}
