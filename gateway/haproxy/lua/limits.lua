-- Limits on who may send requests, how often, and how large. Each check responds if it fails.

local Cache = require("cache")
local addresses = require("addresses")
local htx = require("htx")
local now = require("clock")

local limits = {}

local RETRY_AFTER_S_MAX = 3600
local MAINTENANCE_RETRY_AFTER_S = "60"

local buckets = Cache.new(20000) -- By route and client.

local function is_among(request, ranges)
  return addresses.is_among(addresses.pack(request.txn.f:src()), ranges)
end

function limits.check_source(rule, request)
  local allowed = not rule.allowed_sources or is_among(request, rule.allowed_sources)
  if not allowed or rule.denied_sources and is_among(request, rule.denied_sources) then
    request:reply(403)
  end
end

function limits.check_maintenance(rule, request)
  local exempt = rule.maintenance and rule.maintenance.exempt_sources
  if rule.maintenance and not (exempt and is_among(request, exempt)) then
    request.txn:set_var("txn.stream", "maintenance") -- For the log, and for pages.lua.
    request:reply(503, { ["retry-after"] = { MAINTENANCE_RETRY_AFTER_S } })
  end
end

function limits.check_headers(request)
  if request.txn:get_var("txn.has_large_headers") then
    request:reply(431)
  end
end

function limits.check_rate(rule, request)
  local limit = rule.rate_limit
  if not limit or limit.exempt_sources and is_among(request, limit.exempt_sources) then
    return
  end
  local key, time = rule.route.key .. " " .. request.txn.f:src(), now()
  local burst, rate = math.max(limit.burst or 0, 1), limit.requests_per_second or 0
  local bucket = buckets:get(key) or { tokens = burst, time = time }
  bucket.tokens = math.min(burst, bucket.tokens + math.max(time - bucket.time, 0) * rate)
  bucket.time = time
  buckets:put(key, bucket)
  if bucket.tokens < 1 then
    local wait_s = math.ceil(math.min((1 - bucket.tokens) / rate, RETRY_AFTER_S_MAX))
    request:reply(429, { ["retry-after"] = { tostring(wait_s) } })
  end
  bucket.tokens = bucket.tokens - 1
end

-- Check the size of a body if it is known. Otherwise it passes through body_counter.lua.
function limits.check_body(rule, request)
  local limit, fetch = rule.body_bytes_max, request.txn.f
  if not limit then
    return
  end
  local length = tonumber(request:header("content-length") or "")
    or htx.is_complete(request.txn) and fetch:req_body_len()
  if length and length > limit then
    request:reply(413)
  elseif not length then
    -- A gRPC stream or a WebSocket is a series of messages, not one body.
    local is_stream = fetch:fc_http_major() == 2 and (request:is_grpc() or request.headers.upgrade)
    request.body_bytes_max = not is_stream and limit
  end
end

return limits
