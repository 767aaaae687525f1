-- The requests of `bench/peers`: wrk -s wrk.lua URL -- BODY PREFIX
-- With an empty BODY, it sends GETs. Otherwise it POSTs BODY with a unique name in place of NAME.
-- The last line of the output is a summary in JSON.

local next_request

function init(args)
  local body, prefix, count = args[1], args[2], 0
  wrk.headers["Accept"] = "application/json"
  wrk.headers["User-Agent"] = "bench/1"
  if body == "" then
    local get = wrk.format()
    next_request = function() return get end
    return
  end
  wrk.headers["Content-Type"] = "application/json"
  local before, after = body:match("^(.-)NAME(.*)$")
  next_request = function()
    count = count + 1
    return wrk.format("POST", nil, nil, before .. prefix .. count .. after)
  end
end

function request()
  return next_request()
end

-- wrk counts every status from 400 up as an error, and neither server redirects these requests.
function done(summary)
  local errors = summary.errors
  local failed = errors.connect + errors.read + errors.write + errors.timeout + errors.status
  print(string.format('{"responses": %d, "failed": %d, "duration_us": %d}',
    summary.requests, failed, summary.duration))
end
