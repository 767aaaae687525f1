-- The variable txn.route, which tells haproxy.cfg what to do with a request.
--
-- Its fields are separated by "|", and any of them may be empty:
--
--   TRACE          the trace ID, or empty if the request needs a new trace
--   SLOT           HAProxy's backend
--   TARGET         identifies the route and the Service in the request log
--   HOST
--   TIMEOUT        how long the pod may be silent, in milliseconds
--   COLLECTED_MAX  the largest body that arrives as a whole before it is forwarded, in bytes
--   BODY_MAX       the largest body that is allowed
--   ORIGIN         where a redirect leads
--   HSTS           the value of Strict-Transport-Security
--   NAMESPACE      whose error pages apply

local index = require("index")

local result = {}

local TIMEOUT_MS_MAX = 2000000000 -- HAProxy's timers have 31 bits.
local COLLECTED_BYTES_MAX = 16 << 20
local NO_RULE = { route = {}, streams_requests = true }

local function timeout_ms(rule)
  local value = rule.timeout_ms
  return value and (value < 0 and TIMEOUT_MS_MAX or math.min(value, TIMEOUT_MS_MAX)) or ""
end

-- Return the twin of an HTTP slot, which pool.py describes, or nil for any other slot.
function result.compressing_twin(slot)
  return slot:find("^h") and "z" .. slot:sub(2)
end

-- Return the value for a request of `lookup.parse`.
function result.format(request, slot, target, origin)
  local rule = request.rule or NO_RULE
  local collects = not (rule.streams_requests or origin)
  return table.concat({
    request.trace,
    rule.compresses and result.compressing_twin(slot) or slot,
    target,
    request.host or "",
    timeout_ms(rule),
    collects and math.min(rule.body_bytes_max or COLLECTED_BYTES_MAX, COLLECTED_BYTES_MAX) or 0,
    rule.body_bytes_max or "",
    origin or "",
    rule.redirect_to_https and request.scheme == "https" and index.settings.hsts or "",
    rule.route.namespace or "",
  }, "|")
end

function result.namespace(txn)
  return (txn:get_var("txn.route") or ""):match("|([^|]*)$") or ""
end

return result
