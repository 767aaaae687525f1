-- Responds to a request that must not be repeated, and whose pod has sent no response.
--
-- On a reused connection, HAProxy would log nothing and invite the client to retry, by closing an
-- HTTP/1.1 connection or with REFUSED_STREAM. HAProxy 2.6 does that for every HTTP/2 request.

local unanswered = {}

local CLOCK_TOLERANCE_MS = 5 -- HAProxy's timers do not use the clock that `date` reads.

-- Send 502, or 504 if the timeout has passed. No fetch tells why the connection has ended.
function unanswered.reply(txn)
  if not txn.req:may_recv() and txn.req:output() == 0 then
    return -- The client has left, which must not count as the pod's failure.
  end
  local waited_ms = txn.f:date(0, "ms") - txn:get_var("txn.forwarded_at_ms")
  local is_late = waited_ms + CLOCK_TOLERANCE_MS >= txn.f:cur_server_timeout()
  local status, reason = 502, "Bad Gateway"
  if is_late then
    status, reason = 504, "Gateway Timeout"
  end
  txn:done({
    status = status,
    reason = reason,
    headers = { ["content-type"] = { "text/plain" } },
    body = ("%d %s\n"):format(status, reason),
  })
end

-- Wait for the first event on the pod's connection. HAProxy calls this before it reads anything.
--
-- While a rule's condition waits, HAProxy 2.6 passes a close on to the client, which can overtake
-- the response. It does not while an action waits. Lua cannot see an invalid response, so this
-- yields only once.
function unanswered.await_event(txn)
  if txn:get_var("txn.has_waited") or not txn.res:may_recv() then
    return act.CONTINUE
  end
  txn:set_var("txn.has_waited", 1)
  return act.YIELD
end

return unanswered
