using System.Net;
using System.Net.Http.Headers;

namespace DivCo.EndToEnd.Tests.Fuzz;

/// <summary>gRPC client without any checks. It sends any bytes as the body, with any token, and can leave a request unfinished.</summary>
/// <param name="key">Token for all requests. If null, each call passes its own token.</param>
internal sealed class RawGrpc(Uri address, string? key = null) : IDisposable
{
    private static readonly TimeSpan _timeout = TimeSpan.FromSeconds(20);

    private readonly HttpClient _http = new(new SocketsHttpHandler { EnableMultipleHttp2Connections = true })
    {
        BaseAddress = address,
        DefaultRequestVersion = HttpVersion.Version20,
        DefaultVersionPolicy = HttpVersionPolicy.RequestVersionExact,
        Timeout = Timeout.InfiniteTimeSpan,
    };

    /// <returns>The gRPC status, such as <c>grpc 5</c>, or a description of the error.</returns>
    public async Task<string> Send(
        string method,
        string token,
        byte[] body,
        string timeout = "200m",
        string? encoding = null
    )
    {
        using var deadline = new CancellationTokenSource(_timeout);
        try
        {
            using var request = Request(method, key ?? token, new ByteArrayContent(body));
            request.Headers.Add("grpc-timeout", timeout);
            if (encoding is not null)
            {
                request.Headers.Add("grpc-encoding", encoding);
            }

            using var response = await _http.SendAsync(
                request,
                HttpCompletionOption.ResponseContentRead,
                deadline.Token
            );
            return StatusOf(response);
        }
        catch (OperationCanceledException)
        {
            return $"no answer within {_timeout}";
        }
        catch (HttpRequestException e)
        {
            return $"{e.HttpRequestError}";
        }
    }

    /// <summary>Opens a stream whose request never ends.</summary>
    /// <returns>The open stream, which ends the request when disposed. Null if the server refused
    /// the request. The refusal is then counted in <paramref name="outcomes"/>.</returns>
    public async Task<IDisposable?> Open(string method, string token, byte[] beginning, Outcomes outcomes)
    {
        var content = new EndlessContent(beginning);
        var request = Request(method, key ?? token, content);
        var response = _http.SendAsync(request, HttpCompletionOption.ResponseHeadersRead);
        var opened = await Task.WhenAny(response, content.Begun);
        if (opened == response)
        {
            outcomes.Add(response.IsCompletedSuccessfully ? StatusOf(await response) : "ended");
            content.Dispose();
            request.Dispose();
            return null;
        }

        return new Stream(content, request, response, outcomes);
    }

    public void Dispose() => _http.Dispose();

    private static HttpRequestMessage Request(string method, string token, HttpContent content)
    {
        var request = new HttpRequestMessage(HttpMethod.Post, method)
        {
            Content = content,
            Version = HttpVersion.Version20,
            VersionPolicy = HttpVersionPolicy.RequestVersionExact,
        };
        content.Headers.ContentType = new MediaTypeHeaderValue("application/grpc");
        request.Headers.TE.Add(new TransferCodingWithQualityHeaderValue("trailers"));
        if (token != "")
        {
            request.Headers.TryAddWithoutValidation("authorization", $"Bearer {token}");
        }

        return request;
    }

    private static string StatusOf(HttpResponseMessage response) =>
        response.TrailingHeaders.TryGetValues("grpc-status", out var trailers) ? $"grpc {trailers.First()}"
        : response.Headers.TryGetValues("grpc-status", out var headers) ? $"grpc {headers.First()}"
        : $"http {(int)response.StatusCode}";

    private sealed class Stream(
        EndlessContent content,
        HttpRequestMessage request,
        Task<HttpResponseMessage> response,
        Outcomes outcomes
    ) : IDisposable
    {
        public void Dispose()
        {
            outcomes.Add(
                !response.IsCompleted ? "open"
                : response.IsCompletedSuccessfully ? StatusOf(response.GetAwaiter().GetResult())
                : "broken"
            );
            content.Dispose();
            request.Dispose();
        }
    }

    /// <summary>Request body that sends its first bytes and doesn't end until it's disposed.</summary>
    private sealed class EndlessContent(byte[] beginning) : HttpContent
    {
        private readonly TaskCompletionSource _begun = new(),
            _end = new();

        public Task Begun => _begun.Task;

        protected override async Task SerializeToStreamAsync(System.IO.Stream stream, TransportContext? context)
        {
            await stream.WriteAsync(beginning);
            await stream.FlushAsync();
            _begun.TrySetResult();
            await _end.Task;
        }

        protected override bool TryComputeLength(out long length)
        {
            length = -1;
            return false;
        }

        protected override void Dispose(bool disposing)
        {
            _end.TrySetResult();
            base.Dispose(disposing);
        }
    }
}
