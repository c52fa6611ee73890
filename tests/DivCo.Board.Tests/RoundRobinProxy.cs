using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.Logging;

namespace DivCo.Board.Tests;

/// <summary>Load balancer that sends each request to the next gateway in turn. Like a notebook's proxy, it serves them below a path that they don't know.</summary>
internal sealed class RoundRobinProxy : IAsyncDisposable
{
    private const string Prefix = "/user/anna/proxy/8400";

    private readonly HttpClient _client = new(new SocketsHttpHandler { AllowAutoRedirect = false, UseCookies = false });
    private readonly WebApplication _app;
    private CancellationTokenSource _streams = new();
    private int _turn;

    private RoundRobinProxy(WebApplication app) => _app = app;

    public string Address => $"{_app.Urls.Single()}{Prefix}";

    public static async Task<RoundRobinProxy> Start(params string[] gateways)
    {
        var builder = WebApplication.CreateSlimBuilder();
        builder.Logging.ClearProviders();
        builder.WebHost.UseKestrel(kestrel => kestrel.Listen(System.Net.IPAddress.Loopback, 0));
        var proxy = new RoundRobinProxy(builder.Build());
        proxy._app.Map(Prefix, below =>
            below.Run(call => proxy.Forward(call, gateways[Interlocked.Increment(ref proxy._turn) % gateways.Length]))
        );
        await proxy._app.StartAsync();
        return proxy;
    }

    /// <summary>Closes every connection with an unfinished response.</summary>
    public void AbortStreams() => Interlocked.Exchange(ref _streams, new()).Cancel();

    public async ValueTask DisposeAsync()
    {
        AbortStreams();
        await _app.DisposeAsync();
        _client.Dispose();
        _streams.Dispose();
    }

    private async Task Forward(HttpContext call, string gateway)
    {
        using var either = CancellationTokenSource.CreateLinkedTokenSource(call.RequestAborted, _streams.Token);
        using var request = new HttpRequestMessage(
            new HttpMethod(call.Request.Method),
            $"{gateway}{call.Request.Path}{call.Request.QueryString}"
        );
        if (call.Request.ContentType is { } type)
        {
            request.Content = new StreamContent(call.Request.Body) { Headers = { { "Content-Type", type } } };
        }

        foreach (var (name, values) in call.Request.Headers)
        {
            request.Headers.TryAddWithoutValidation(name, (IEnumerable<string?>)values);
        }

        try
        {
            using var answer = await _client.SendAsync(request, HttpCompletionOption.ResponseHeadersRead, either.Token);
            call.Response.StatusCode = (int)answer.StatusCode;
            foreach (
                var (name, values) in answer
                    .Headers.Concat(answer.Content.Headers)
                    .Where(header => header.Key != "Transfer-Encoding")
            )
            {
                call.Response.Headers[name] = values.ToArray();
            }

            await answer.Content.CopyToAsync(call.Response.Body, either.Token);
        }
        catch (HttpRequestException) when (!call.Response.HasStarted)
        {
            call.Response.StatusCode = StatusCodes.Status502BadGateway;
        }
        catch (Exception e) when (e is OperationCanceledException or IOException or HttpRequestException)
        {
            call.Abort();
        }
    }
}
