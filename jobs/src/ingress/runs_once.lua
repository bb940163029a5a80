-- Gives a request that must run only once a response, also if its instance has closed the connection without one.

-- A filter with callbacks more than doubles the CPU time of a request, so only these streams get one. Its constructor
-- cannot see the request, but HAProxy runs the constructor in the same coroutine as the actions of the stream.
local selected_streams = setmetatable({}, { __mode = "k" })

core.register_action("runs_once", { "http-req" }, function()
  selected_streams[coroutine.running()] = true
end)

local EnsureResponse = { id = "ensure_response", flags = filter.FLT_CFG_FL_HTX }
EnsureResponse.__index = EnsureResponse

function EnsureResponse.new()
  return selected_streams[coroutine.running()] and setmetatable({}, EnsureResponse)
end

function EnsureResponse:end_analyze(txn, channel)
  if not channel:is_resp() or txn:get_var("txn.is_answered") then
    return
  end
  -- If the instance is still connected, the client has left. HAProxy logs that as status 400.
  txn:done({
    status = channel:may_recv() and 400 or 502,
    headers = { ["content-type"] = { "text/plain" }, ["cache-control"] = { "no-cache" } },
    body = "The service has not answered this request.\n",
  })
end

core.register_filter("ensure_response", EnsureResponse, function(class)
  return class
end)
