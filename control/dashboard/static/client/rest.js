// Requests to the Kubernetes REST API and to the dashboard's own endpoints, as the user.
import { endSession, token } from "./session.js";

const TIMEOUT_MS = 60_000;

/** An error from the REST API or the socket. `code` is an HTTP status, or 0 without a reply. */
export class ApiError extends Error {
  /** @param {Failure} failure */
  constructor({ code, reason, message, causes }) {
    super(message);
    this.code = code;
    this.reason = reason;
    this.causes = causes;
  }
}

/**
 * Send a request, and return the reply's JSON, or its text if it is not JSON. Throws an ApiError.
 * @param {string} path
 * @param {object} [options]
 * @param {string} [options.method] The default is POST with a body, and GET without one.
 * @param {unknown} [options.body] Sent as JSON.
 * @param {string} [options.contentType]
 * @param {string} [options.accept]
 * @param {string} [options.bearer] A token to send instead of the session's, or "" for none.
 * @returns {Promise<any>}
 */
export async function rest(path, options = {}) {
  const { body, bearer = token.peek() } = options;
  let response, text;
  try {
    response = await fetch(path, {
      method: options.method ?? (body ? "POST" : "GET"),
      body: body ? JSON.stringify(body) : undefined,
      credentials: "omit",
      signal: AbortSignal.timeout(TIMEOUT_MS),
      headers: {
        Accept: options.accept ?? "application/json, */*",
        ...(bearer ? { Authorization: `Bearer ${bearer}` } : {}),
        ...(body ? { "Content-Type": options.contentType ?? "application/json" } : {}),
      },
    });
    text = await response.text();
  } catch {
    const message = "The control node did not answer.";
    throw new ApiError({ code: 0, reason: "Unreachable", message });
  }
  const reply =
    text && response.headers.get("Content-Type")?.includes("json") ? JSON.parse(text) : text;
  if (response.ok) return reply;
  if (response.status === 401 && bearer && bearer === token.peek()) endSession();
  const message = reply.message ?? (text || response.statusText);
  throw new ApiError({ code: response.status, reason: reply.reason ?? "", message });
}
