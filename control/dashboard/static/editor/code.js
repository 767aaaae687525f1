// YAML in CodeMirror: an editor, and the difference between two texts.
import { useAsync } from "../client/hooks.js";
import { Loading, ErrorState } from "../ui/states.js";
import { html, useLayoutEffect, useRef } from "../vendor/core.js";

/** @typedef {typeof import("../vendor/editor.js")} Bundle */
/** @typedef {InstanceType<Bundle["EditorView"]>} View */

/** Above this effort, a difference is computed less exactly. */
const DIFF_LIMITS = { scanLimit: 5_000, timeout: 200 };

const useBundle = () => useAsync("editor", () => import("../vendor/editor.js"));

/** @param {Bundle} bundle @param {string} label */
function commonExtensions({ EditorView, HighlightStyle, tags, ...bundle }, label) {
  const colors = HighlightStyle.define([
    { tag: tags.propertyName, color: "var(--series-0)" },
    { tag: tags.string, color: "var(--series-1)" },
    { tag: [tags.comment, tags.meta, tags.punctuation], color: "var(--text-muted)" },
  ]);
  return [
    bundle.yaml(),
    bundle.syntaxHighlighting(colors),
    bundle.lineNumbers(),
    EditorView.lineWrapping,
    EditorView.contentAttributes.of({ "aria-label": label, tabindex: "0" }),
  ];
}

/**
 * A change of `text` from outside keeps the cursor in its place.
 * @param {{text: string, onChange: (text: string) => void, onSave: () => void}} props
 */
export function CodeEditor(props) {
  const { data: bundle, error } = useBundle();
  const element = useRef(/** @type {HTMLElement | null} */ (null));
  const view = useRef(/** @type {View | null} */ (null));
  const latest = useRef(props);
  latest.current = props;

  useLayoutEffect(() => {
    if (!bundle || !element.current) return;
    const { EditorView, Transaction, keymap } = bundle;
    const save = { key: "Mod-s", run: () => (latest.current.onSave(), true) };
    const extensions = [
      commonExtensions(bundle, "YAML"),
      bundle.history(),
      bundle.foldGutter(),
      bundle.indentOnInput(),
      bundle.highlightActiveLineGutter(),
      keymap.of([
        save,
        ...bundle.defaultKeymap,
        ...bundle.historyKeymap,
        ...bundle.searchKeymap,
        bundle.indentWithTab,
      ]),
      EditorView.updateListener.of(({ docChanged, transactions, state }) => {
        if (docChanged && !transactions.some((item) => item.annotation(Transaction.remote)))
          latest.current.onChange(state.doc.toString());
      }),
    ];
    const created = new EditorView({ doc: props.text, extensions, parent: element.current });
    view.current = created;
    return () => created.destroy();
  }, [bundle]);

  useLayoutEffect(() => {
    const shown = view.current?.state.doc.toString();
    if (!bundle || shown === undefined || shown === props.text) return;
    const { Transaction, diff } = bundle;
    view.current?.dispatch({
      changes: diff(shown, props.text, DIFF_LIMITS).map(({ fromA, toA, fromB, toB }) => ({
        from: fromA,
        to: toA,
        insert: props.text.slice(fromB, toB),
      })),
      annotations: [Transaction.remote.of(true), Transaction.addToHistory.of(false)],
    });
  }, [props.text]);

  return html`
    <div class="card fill editor-card">
      ${error ? html`<${ErrorState} error=${error} />` : !bundle && html`<${Loading} />`}
      <div class="editor" ref=${element} />
    </div>
  `;
}

/** The changed lines, and a few around them. @param {{before: string, after: string}} props */
export function Difference({ before, after }) {
  const bundle = useBundle().data;
  const element = useRef(/** @type {HTMLElement | null} */ (null));
  useLayoutEffect(() => {
    if (!bundle || !element.current) return;
    const extensions = [
      commonExtensions(bundle, "Difference"),
      bundle.EditorState.readOnly.of(true),
      bundle.EditorView.editable.of(false),
      bundle.unifiedMergeView({
        original: before,
        mergeControls: false,
        highlightChanges: before !== "",
        collapseUnchanged: { margin: 3 },
        diffConfig: DIFF_LIMITS,
      }),
    ];
    const view = new bundle.EditorView({ doc: after, extensions, parent: element.current });
    return () => view.destroy();
  }, [bundle, before, after]);
  return html`<div class="editor difference" ref=${element} />`;
}
