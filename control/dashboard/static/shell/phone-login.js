// The dialog that shows a login link as a QR code, with which a phone signs in as the same user.
import { useSubmission } from "../actions/confirmation.js";
import { Snippet } from "../panels/diagnosis.js";
import { Button } from "../ui/controls.js";
import { Dialog } from "../ui/dialog.js";
import { Field, useForm } from "../ui/form.js";
import { html, useState } from "../vendor/core.js";

const LOOPBACK = /^(localhost|127\.[\d.]+|\[::1\])$/;

/** @param {{onClose: () => void}} props */
export function PhoneLoginDialog({ onClose }) {
  const form = useForm({ url: LOOPBACK.test(location.hostname) ? "" : location.origin });
  const [login, setLogin] = useState(/** @type {{link: string, image: string} | null} */ (null));
  const { submit, busy, notice } = useSubmission(async () => {
    setLogin(null);
    setLogin(await form.submit("login-link"));
  });
  const footer = html`<${Button} type="submit" variant="primary" busy=${busy}>${login ? "Show a new code" : "Show the code"}<//>`;
  return html`
    <${Dialog} title="Sign in on a phone" footer=${footer} onClose=${onClose} onSubmit=${submit}>
      <${Field} label="Address" ...${form.field("url")} required inputmode="url" placeholder="https://cluster.example:6443"
        hint="Where the phone reaches the dashboard. Use the address that alerts link to." />
      ${
        login &&
        html`
        <img class="qr-code" src=${login.image} alt="The login link as a QR code" />
        <${Snippet} text=${login.link} />
      `
      }
      <p class="muted">
        The code works once, within five minutes, and gives the phone your permissions until this session expires. For a longer session, run <code>holdfast dashboard --qr --duration 720h</code>.
      </p>
      ${notice}
    <//>
  `;
}
