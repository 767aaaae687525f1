// What the user may do, from SelfSubjectRulesReviews. The dashboard uses this only to leave out
// what would be refused. The control node authorizes every request itself.
import { effect, signal } from "../vendor/core.js";
import { kindOf } from "./discovery.js";
import { rest } from "./rest.js";
import { token } from "./session.js";
import { hello, rightsVersion } from "./socket.js";

const REVIEWS = "/apis/authorization.k8s.io/v1/selfsubjectrulesreviews";
/** No namespace can have this name, so its review holds only the cluster-wide rules. */
const CLUSTER = "-";
/** The control node reports a change of roles, but not of what another authorizer allows. */
const AGE_MS_MAX = 60_000;
const NAMESPACES_MAX = 64;
const EVERYTHING = [{ verbs: ["*"], apiGroups: ["*"], resources: ["*"] }];

/** @typedef {{verbs: string[], apiGroups?: string[], resources?: string[], resourceNames?: string[]}} Rule */

/** @type {Map<string, {requestedMs: number, version: string, rules: {value: Rule[] | null}}>} */
const reviews = new Map();
effect(() => {
  token.value;
  reviews.clear();
});

/**
 * Return the user's rules in a namespace, or null until they have arrived.
 * @param {string} namespace
 */
function rulesIn(namespace) {
  const review = reviews.get(namespace) ?? { requestedMs: 0, version: "", rules: signal(null) };
  const version = rightsVersion.value;
  if (review.version !== version || Date.now() - review.requestedMs > AGE_MS_MAX) {
    Object.assign(review, { requestedMs: Date.now(), version });
    reviews.delete(namespace);
    reviews.set(namespace, review);
    if (reviews.size > NAMESPACES_MAX) reviews.delete([...reviews.keys()][0]);
    const body = {
      apiVersion: "authorization.k8s.io/v1",
      kind: "SelfSubjectRulesReview",
      spec: { namespace },
    };
    // If the rules are unknown, everything is offered, and the control node's answer is shown.
    rest(REVIEWS, { body }).then(
      ({ status }) => {
        if (review.version !== version) return;
        review.rules.value = status.incomplete ? EVERYTHING : (status.resourceRules ?? []);
      },
      () => (review.rules.value ??= EVERYTHING),
    );
  }
  return review.rules.value;
}

/**
 * Return whether the user may do something, or undefined until that is known. A component that
 * calls this is rendered again when the answer arrives.
 * @param {string} verb
 * @param {string} resource Such as "nodes", "pods/exec" or "widgets.example.com".
 * @param {string} [namespace] "" means all namespaces.
 * @param {string} [name]
 */
export function may(verb, resource, namespace = "", name = "") {
  const [base, subresource] = resource.split("/");
  const kind = kindOf(base);
  if (!kind) return false;
  const names = subresource ? [`${kind.plural}/${subresource}`, `*/${subresource}`] : [kind.plural];
  return rulesIn((kind.namespaced && namespace) || CLUSTER)?.some(
    (rule) =>
      covers(rule.verbs, verb) &&
      covers(rule.apiGroups, kind.group) &&
      names.some((candidate) => covers(rule.resources, candidate)) &&
      (!rule.resourceNames?.length || rule.resourceNames.includes(name)),
  );
}

/** Return whether the user may also do what no role grants, such as revoking certificates. */
export const isAdministrator = () => hello.value?.groups.includes("system:masters");

/** @param {string[] | undefined} values @param {string} value */
function covers(values, value) {
  return Boolean(values?.includes("*") || values?.includes(value));
}
