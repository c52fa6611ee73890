using System.Net.ServerSentEvents;
using System.Runtime.CompilerServices;
using System.Text.Json;
using Grpc.Core;
using Microsoft.AspNetCore.Components;

namespace DivCo.Board;

/// <summary>
/// Keeps an open page up to date with server-sent events. The event <c>html</c> contains a part of the page that has changed. Pages with charts also
/// get events with the charts' data. The other events are <c>trouble</c> (updates fail, with the reason), <c>alive</c> (nothing new), <c>left</c>
/// (reload the page) and <c>ended</c> (the server shuts down).
/// </summary>
internal static class Live
{
    /// <summary>Interval between queries to the cluster.</summary>
    private static readonly TimeSpan _period = TimeSpan.FromSeconds(1);

    /// <summary>
    /// After this time without changes, the server sends the event <c>alive</c>. Without any event, the page would reconnect after 30 s, and many
    /// proxies would close the connection after a minute.
    /// </summary>
    private static readonly TimeSpan _silence = TimeSpan.FromSeconds(10);

    /// <summary>
    /// Time limit for the last update of an open page when the server shuts down. The update can take long, because the machine may still be training.
    /// </summary>
    private static readonly TimeSpan _shutdownPollTimeout = TimeSpan.FromSeconds(3);

    /// <summary>Event that makes the browser reload the page, because the user was logged out or the page's table needs a new column.</summary>
    public static SseItem<string> Reload { get; } = new("", "left");

    /// <summary>Queries the cluster once a second and sends what has changed.</summary>
    public static IResult Stream(HttpContext call, Func<Task<IEnumerable<SseItem<string>>>> poll)
    {
        call.Response.Headers["X-Accel-Buffering"] = "no"; // Tells nginx not to buffer the events.
        return TypedResults.ServerSentEvents(StreamUpdates(call, poll, call.RequestAborted));
    }

    public static async Task<SseItem<string>> RenderPart<T>(HttpContext call, string place, object parameters)
        where T : IComponent => Data("html", new { place, html = await Html.Render<T>(call, parameters) });

    public static SseItem<string> Data(string name, object data) =>
        new(JsonSerializer.Serialize(data, JsonSerializerOptions.Web), name);

    private static async IAsyncEnumerable<SseItem<string>> StreamUpdates(
        HttpContext call,
        Func<Task<IEnumerable<SseItem<string>>>> poll,
        [EnumeratorCancellation] CancellationToken aborted
    )
    {
        // End the stream when the server shuts down. Otherwise, the shutdown would wait until the user closes the page.
        var stopping = call.RequestServices.GetRequiredService<IHostApplicationLifetime>().ApplicationStopping;
        using var either = CancellationTokenSource.CreateLinkedTokenSource(aborted, stopping);
        var time = TimeProvider.System;
        var last = time.GetTimestamp();
        for (IReadOnlyList<SseItem<string>>? before = null; !either.IsCancellationRequested; )
        {
            var updates = await Poll(call, poll);
            foreach (var item in updates.Where(item => before?.Contains(item) != true))
            {
                last = time.GetTimestamp();
                yield return item;
            }

            // Always send 'alive' after the first update. Pages that take turns (see live.js) then know that they are up to date, and disconnect.
            if (before is null || time.GetElapsedTime(last) > _silence)
            {
                last = time.GetTimestamp();
                yield return new("", "alive");
            }

            before = updates;
            await Task.Delay(_period, time, either.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        if (!aborted.IsCancellationRequested)
        {
            // Send a last update, because 'divco run' shuts its server down right after the sweep has ended. The page then shows how it ended.
            foreach (var item in await PollBeforeShutdown(call, poll))
            {
                yield return item;
            }

            yield return new("", "ended");
        }
    }

    /// <summary>Returns the last update of a page before the server shuts down. Empty if the cluster no longer answers.</summary>
    private static async Task<IEnumerable<SseItem<string>>> PollBeforeShutdown(
        HttpContext call,
        Func<Task<IEnumerable<SseItem<string>>>> poll
    )
    {
        try
        {
            return (await Poll(call, poll).WaitAsync(_shutdownPollTimeout)).Where(item => item.EventType != "trouble");
        }
        catch (TimeoutException)
        {
            return [];
        }
    }

    private static async Task<IReadOnlyList<SseItem<string>>> Poll(
        HttpContext call,
        Func<Task<IEnumerable<SseItem<string>>>> poll
    )
    {
        try
        {
            await Login.Identify(call);
            return [.. await poll()];
        }
        catch (RpcException e) when (e.StatusCode == StatusCode.Unauthenticated)
        {
            return [Reload];
        }
        catch (RpcException e) when (e.StatusCode != StatusCode.Cancelled)
        {
            return [Data("trouble", e.Status.Detail)];
        }
        catch (Exception e) when (e is OperationCanceledException or RpcException)
        {
            return [];
        }
    }
}
