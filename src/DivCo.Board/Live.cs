using System.Net.ServerSentEvents;
using System.Runtime.CompilerServices;
using System.Text.Json;
using Grpc.Core;
using Microsoft.AspNetCore.Components;

namespace DivCo.Board;

/// <summary>
/// Serves a page, and keeps it up to date. An open page asks its own address for server-sent events. The server then renders the whole page once a
/// second, and sends it as the event <c>page</c> if it has changed. Events with the data of charts follow.
/// </summary>
/// <remarks>
/// Each round ends with <c>alive</c>, or with <c>trouble</c> and a reason. <c>gone</c> means that the page's sweep was deleted, and <c>ended</c> that
/// the server shuts down.
/// </remarks>
internal static class Live
{
    private const string EventStream = "text/event-stream";

    /// <summary>Interval between queries to the cluster.</summary>
    private static readonly TimeSpan _period = TimeSpan.FromSeconds(1);

    /// <summary>
    /// Time limit for the last update of an open page when the server shuts down. The update can take long, because the machine may still be training.
    /// </summary>
    private static readonly TimeSpan _shutdownPollTimeout = TimeSpan.FromSeconds(3);

    private static readonly SseItem<string> _alive = Data("alive", "");

    /// <param name="read">Returns the page's current parameters.</param>
    /// <param name="listData">Returns the events for the page's charts. It runs after each call of <paramref name="read"/> for an open page.</param>
    public static async Task<IResult> Serve<T>(
        HttpContext call,
        Func<Task<object>> read,
        Func<Task<IEnumerable<SseItem<string>>>>? listData = null
    )
        where T : IComponent
    {
        if (call.Request.Headers.Accept != EventStream)
        {
            return await Html.Page<T>(call, await read());
        }

        // This call refuses a browser whose session has ended, before the stream begins.
        await new Api(call).ReadAccess();
        call.Response.Headers["X-Accel-Buffering"] = "no"; // Tells nginx not to buffer the events.
        return TypedResults.ServerSentEvents(StreamUpdates(call, ListUpdates, call.RequestAborted));

        async Task<IEnumerable<SseItem<string>>> ListUpdates()
        {
            var page = Data("page", await Html.Render<T>(call, await read()));
            return [page, .. listData is null ? [] : await listData()];
        }
    }

    public static SseItem<string> Data(string name, object data) =>
        new(JsonSerializer.Serialize(data, ChartJson.Options), name);

    private static async IAsyncEnumerable<SseItem<string>> StreamUpdates(
        HttpContext call,
        Func<Task<IEnumerable<SseItem<string>>>> poll,
        [EnumeratorCancellation] CancellationToken aborted
    )
    {
        // End the stream when the server shuts down. Otherwise, the shutdown would wait until the user closes the page.
        var stopping = call.RequestServices.GetRequiredService<IHostApplicationLifetime>().ApplicationStopping;
        using var either = CancellationTokenSource.CreateLinkedTokenSource(aborted, stopping);
        for (IReadOnlyList<SseItem<string>> before = []; !either.IsCancellationRequested; )
        {
            if (await Poll(call, poll) is not [.., var status] updates)
            {
                yield break;
            }

            foreach (var item in updates.SkipLast(1).Except(before).Append(status))
            {
                yield return item;
            }

            before = updates;
            await Task.Delay(_period, TimeProvider.System, either.Token)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        if (!aborted.IsCancellationRequested)
        {
            // Send a last update, because 'divco run' shuts its server down right after the sweep has ended. The page then shows how it ended.
            foreach (var item in await PollBeforeShutdown(call, poll))
            {
                yield return item;
            }

            yield return Data("ended", "");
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
            return (await Poll(call, poll).WaitAsync(_shutdownPollTimeout)).SkipLast(1);
        }
        catch (TimeoutException)
        {
            return [];
        }
    }

    /// <summary>Returns the events of one round. Empty if the session has ended, or the browser has left.</summary>
    private static async Task<IReadOnlyList<SseItem<string>>> Poll(
        HttpContext call,
        Func<Task<IEnumerable<SseItem<string>>>> poll
    )
    {
        try
        {
            await Login.Identify(call);
            return [.. await poll(), _alive];
        }
        catch (RpcException e) when (e.StatusCode is not (StatusCode.Cancelled or StatusCode.Unauthenticated))
        {
            return [Data(e.StatusCode == StatusCode.NotFound ? "gone" : "trouble", e.Status.Detail)];
        }
        catch (Exception e) when (e is OperationCanceledException or RpcException)
        {
            return [];
        }
    }
}
