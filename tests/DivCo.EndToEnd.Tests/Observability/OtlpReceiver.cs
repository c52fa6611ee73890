using System.Net;
using Google.Protobuf;

namespace DivCo.EndToEnd.Tests.Observability;

/// <param name="Process">The sender's service.instance.id, or its service.name if it has no instance ID.</param>
internal sealed record ReceivedSpan(
    string Process,
    string TraceId,
    string SpanId,
    string ParentId,
    string Name,
    IReadOnlyDictionary<string, string> Attributes
)
{
    public DateTimeOffset Start { get; init; }

    public DateTimeOffset End { get; init; }

    /// <summary>The message of the span's status. Null unless the status is an error.</summary>
    public string? Error { get; init; }
}

internal sealed record ReceivedLog(
    string TraceId,
    string SpanId,
    string Level,
    string Body,
    IReadOnlyDictionary<string, string> Attributes
);

/// <summary>OTLP/HTTP server that keeps spans and logs, and ignores everything else.</summary>
internal sealed class OtlpReceiver : IDisposable
{
    private readonly HttpListener _listener = new();
    private readonly Lock _lock = new();
    private readonly List<ReceivedSpan> _spans = [];
    private readonly List<ReceivedLog> _logs = [];
    private readonly Task _serving;

    public OtlpReceiver()
    {
        Address = new Uri($"http://127.0.0.1:{FreePorts.Take()}/");
        _listener.Prefixes.Add(Address.ToString());
        _listener.Start();
        _serving = Task.Run(Serve);
    }

    public Uri Address { get; }

    public IReadOnlyList<ReceivedSpan> Spans
    {
        get
        {
            lock (_lock)
            {
                return [.. _spans];
            }
        }
    }

    public IReadOnlyList<ReceivedLog> Logs
    {
        get
        {
            lock (_lock)
            {
                return [.. _logs];
            }
        }
    }

    /// <summary>Environment variables that make processes export to this receiver.</summary>
    public IReadOnlyDictionary<string, string> Variables =>
        new Dictionary<string, string>
        {
            ["OTEL_EXPORTER_OTLP_ENDPOINT"] = Address.ToString(),
            ["OTEL_EXPORTER_OTLP_PROTOCOL"] = "http/protobuf",
            ["OTEL_BSP_SCHEDULE_DELAY"] = "200",
            ["OTEL_BLRP_SCHEDULE_DELAY"] = "200",
        };

    public void Dispose()
    {
        _listener.Close();
        _serving.ContinueWith(_ => { }, TaskScheduler.Default);
    }

    private async Task Serve()
    {
        while (_listener.IsListening)
        {
            var call = await _listener.GetContextAsync();
            using var body = new MemoryStream();
            await call.Request.InputStream.CopyToAsync(body);
            Take(call.Request.Url!.AbsolutePath, body.ToArray());
            call.Response.ContentType = "application/x-protobuf";
            call.Response.Close();
        }
    }

    private void Take(string path, byte[] request)
    {
        lock (_lock)
        {
            foreach (var resource in Wire.Fields(request, 1))
            {
                var facts = Attributes(Wire.Fields(Wire.Fields(resource, 1).FirstOrDefault([]), 1));
                var process = facts.GetValueOrDefault("service.instance.id")
                    ?? facts.GetValueOrDefault("service.name", "");
                foreach (var record in Wire.Fields(resource, 2).SelectMany(scope => Wire.Fields(scope, 2)))
                {
                    if (path == "/v1/traces")
                    {
                        _spans.Add(ReadSpan(process, record));
                    }
                    else if (path == "/v1/logs")
                    {
                        _logs.Add(ReadLog(record));
                    }
                }
            }
        }
    }

    private static ReceivedSpan ReadSpan(string process, byte[] span)
    {
        const int ErrorCode = 2;
        var status = Wire.Fields(span, 15).FirstOrDefault([]);
        return new(
            process,
            Hex(span, 1),
            Hex(span, 2),
            Hex(span, 4),
            Wire.Text(span, 5),
            Attributes(Wire.Fields(span, 9))
        )
        {
            Start = ReadTime(span, 7),
            End = ReadTime(span, 8),
            Error = Wire.Number(status, 3) == ErrorCode ? Wire.Text(status, 2) : null,
        };
    }

    private static ReceivedLog ReadLog(byte[] log) =>
        new(
            Hex(log, 9),
            Hex(log, 10),
            Wire.Text(log, 3),
            Wire.Text(Wire.Fields(log, 5).FirstOrDefault([]), 1),
            Attributes(Wire.Fields(log, 6))
        );

    private static DateTimeOffset ReadTime(byte[] message, int field) =>
        DateTimeOffset.UnixEpoch.AddTicks(Wire.Number(message, field) / TimeSpan.NanosecondsPerTick);

    private static Dictionary<string, string> Attributes(IEnumerable<byte[]> pairs) =>
        pairs
            .DistinctBy(pair => Wire.Text(pair, 1))
            .ToDictionary(pair => Wire.Text(pair, 1), pair => Wire.Text(Wire.Fields(pair, 2).FirstOrDefault([]), 1));

    private static string Hex(byte[] message, int field) =>
        Convert.ToHexStringLower(Wire.Fields(message, field).FirstOrDefault([]));

    /// <summary>Reads protobuf messages without generated classes.</summary>
    private static class Wire
    {
        public static IEnumerable<byte[]> Fields(byte[] message, int field)
        {
            var input = new CodedInputStream(message);
            while (input.ReadTag() is var tag && tag != 0)
            {
                if (
                    WireFormat.GetTagFieldNumber(tag) == field
                    && WireFormat.GetTagWireType(tag) == WireFormat.WireType.LengthDelimited
                )
                {
                    yield return input.ReadBytes().ToByteArray();
                }
                else
                {
                    input.SkipLastField();
                }
            }
        }

        /// <summary>Returns a field of the type fixed64, or an enum. 0 if it's absent.</summary>
        public static long Number(byte[] message, int field)
        {
            var input = new CodedInputStream(message);
            while (input.ReadTag() is var tag && tag != 0)
            {
                if (WireFormat.GetTagFieldNumber(tag) == field)
                {
                    var isFixed = WireFormat.GetTagWireType(tag) == WireFormat.WireType.Fixed64;
                    return isFixed ? input.ReadSFixed64() : input.ReadInt64();
                }

                input.SkipLastField();
            }

            return 0;
        }

        public static string Text(byte[] message, int field) =>
            System.Text.Encoding.UTF8.GetString(Fields(message, field).FirstOrDefault([]));
    }
}
