using System.Text;
using DivCo.Api.V1;
using DivCo.Cluster.Storage;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Trials;

/// <summary>Reader of a trial's log. Each server writes its own file, and the reader returns every line once.</summary>
internal sealed class TrialLog(string folder)
{
    /// <summary>The level of the lines that a step has printed.</summary>
    public const string OutputLevel = "output";

    private const int PieceBytes = 1 << 20;

    private readonly Dictionary<string, long> _read = [];

    /// <summary>Reads the lines written since the last call, sorted by time. A line that isn't complete yet is returned by a later call.</summary>
    public IReadOnlyList<LogLine> Read() =>
        !Directory.Exists(folder)
            ? []
            :
            [
                .. Directory
                    .EnumerateFiles(folder, "*" + TrialFolders.LogEnding)
                    .SelectMany(ReadIfAllowed)
                    .OrderBy(line => line.At.ToDateTimeOffset()),
            ];

    /// <summary>Returns a notice in place of another user's log, but only once.</summary>
    private List<LogLine> ReadIfAllowed(string path)
    {
        try
        {
            return ReadNew(path);
        }
        catch (UnauthorizedAccessException)
        {
            var notice = new LogLine
            {
                At = Timestamp.FromDateTime(File.GetLastWriteTimeUtc(path)),
                Server = Path.GetFileNameWithoutExtension(path),
                Level = "warning",
                Text = $"only its owner may read {path}",
            };
            return _read.TryAdd(path, 0) ? [notice] : [];
        }
    }

    private List<LogLine> ReadNew(string path)
    {
        using var file = new FileStream(path, FileMode.Open, FileAccess.Read, FileShare.ReadWrite | FileShare.Delete);
        file.Position = _read.GetValueOrDefault(path);
        var bytes = new byte[Math.Min(PieceBytes, Math.Max(0, file.Length - file.Position))];
        var newBytes = bytes.AsSpan(0, file.ReadAtLeast(bytes, bytes.Length, throwOnEndOfStream: false));
        var whole = newBytes[..(newBytes.LastIndexOf((byte)'\n') + 1)];
        _read[path] = _read.GetValueOrDefault(path) + whole.Length;
        var server = Path.GetFileNameWithoutExtension(path);
        return
        [
            .. Encoding
                .UTF8.GetString(whole)
                .Split('\n', StringSplitOptions.RemoveEmptyEntries)
                .Select(line => Parse(server, line))
                .OfType<LogLine>(),
        ];
    }

    /// <summary>Parses a line. Null if the line is incomplete, because the server was killed while writing it.</summary>
    private static LogLine? Parse(string server, string text)
    {
        try
        {
            var line = UntrustedJson.Parse<LogLine>(Encoding.UTF8.GetBytes(text), StateJson.ForFiles);
            return line.At is null ? null : new LogLine(line) { Server = server };
        }
        catch (InvalidDataException)
        {
            return null;
        }
    }
}
