using System.Text;
using DivCo.Formats;
using Microsoft.Win32.SafeHandles;

namespace DivCo.Cluster.Trials;

/// <summary>
/// The file metrics.jsonl of one trial. It has a line for every report of losses and for every checkpoint, in their order of arrival. A
/// full disk or a killed process may leave a partial last line. Readers ignore it, and the next write replaces it. A report that is sent
/// twice, for example because a response was lost, is written only once.
/// </summary>
/// <remarks>
/// If a silo is cut off from the others, two silos may lead the same trial for a while. So before a grain lets workers train, it replaces the
/// file with a copy and writes only to the copy. The outdated grain still writes to the old file, which no other process can open any more.
/// </remarks>
/// <param name="claim">The right to write into the sweep's folder. Null to open the file without a check.</param>
internal sealed class MetricsFile(string path, SweepClaim? claim = null)
{
    private const byte LineFeed = (byte)'\n';
    private const int BlockBytes = 1 << 16;
    private const int MaxLineBytes = 1 << 20;

    /// <summary>
    /// Number of bytes that are read from the end of the file, enough for about ten thousand
    /// reports. A metric that none of them contains isn't shown until its next report.
    /// </summary>
    private const int TailBytes = 12 << 20;

    /// <summary>Bytes that only the line of a checkpoint contains. Searching for them is much faster than parsing every line.</summary>
    private static readonly byte[] _checkpointMark = [.. "\"kind\":\"checkpoint\""u8];

    private SafeFileHandle? _file;

    /// <summary>Position after the last complete line of the open file.</summary>
    private long _end;

    /// <summary>The last line without its time. If a new report has the same content, it was sent twice and isn't written again.</summary>
    private string _last = "";

    /// <summary>True if this grain created the open file, so that no outdated grain writes to it.</summary>
    private bool _isOwn;

    /// <summary>Returns the latest value of each metric in the last lines of the file, and the metrics of the start.</summary>
    public Task<LatestMetrics> ReadLatest() =>
        Task.Run(() =>
        {
            var latest = new LatestMetrics();
            if (File.Exists(path))
            {
                using var file = File.OpenHandle(
                    path,
                    FileMode.Open,
                    FileAccess.Read,
                    FileShare.ReadWrite | FileShare.Delete
                );
                var begin = RandomAccess.GetLength(file) - TailBytes;
                if (begin > 0 && FindStart(file) is { } start)
                {
                    latest.Add(start);
                }

                foreach (
                    var line in ReadLinesBackwards(file)
                        .TakeWhile(line => line.Begin >= begin)
                        .Select(line => MetricsLine.Parse(line.Bytes))
                        .OfType<MetricsLine>()
                        .Reverse()
                )
                {
                    latest.Add(line);
                }
            }

            return latest;
        });

    /// <summary>Returns the number of metrics in the fullest line of each checkpoint, by step. Reads the whole file.</summary>
    public Task<Dictionary<int, int>> CountCheckpointMetrics()
    {
        var file = _file ??= Open();
        return Task.Run(() =>
            ReadLinesBackwards(file)
                .Where(line => line.Bytes.AsSpan().IndexOf(_checkpointMark) >= 0)
                .Select(line => MetricsLine.Parse(line.Bytes))
                .OfType<MetricsLine>()
                .GroupBy(line => line.Step, line => line.Metrics.Count)
                .ToDictionary(step => step.Key, step => step.Max())
        );
    }

    /// <summary>Adds one or more lines with a single write.</summary>
    /// <exception cref="IOException">The lines can't be written now. The caller may try again.</exception>
    /// <exception cref="UnauthorizedAccessException">The lines can't be written now. The caller may try again.</exception>
    public async Task Append(params IReadOnlyList<MetricsLine> lines)
    {
        var file = _file ??= Open();
        var unwritten = lines.Skip(WriteWithoutTime(lines[0]) == _last ? 1 : 0);
        var bytes = Encoding.UTF8.GetBytes(string.Concat(unwritten.Select(line => line.Write() + "\n")));

        // First remove the lines that a failed attempt may have left. A file can be truncated even if the disk is full.
        RandomAccess.SetLength(file, _end);
        await RandomAccess.WriteAsync(file, bytes, _end);
        _end += bytes.Length;
        _last = WriteWithoutTime(lines[^1]);
    }

    /// <summary>
    /// Removes the lines of all later steps, because the trial resumes from this step and will report them again. Calling this twice is harmless.
    /// </summary>
    public Task TruncateAfter(int step) =>
        Task.Run(() =>
        {
            if (_isOwn)
            {
                TruncateFile(_file!, step);
                Remember(_file!);
                return;
            }

            Close();
            claim.Write(path, pinned => ReplaceWithCopy(pinned, step));
            _file = Open();
            _isOwn = true;
        });

    public void Close()
    {
        _file?.Dispose();
        _file = null;
        _isOwn = false;
    }

    /// <summary>Returns the line of the start, which may follow the first losses. Null if there is none.</summary>
    private static MetricsLine? FindStart(SafeFileHandle file)
    {
        var bytes = new byte[MaxLineBytes];
        ReadOnlySpan<byte> head = bytes.AsSpan(0, RandomAccess.Read(file, bytes, 0));
        foreach (var line in head.Split(LineFeed))
        {
            if (MetricsLine.Parse(head[line]) is { Kind: LineKind.Start } start)
            {
                return start;
            }
        }

        return null;
    }

    private static void ReplaceWithCopy(string path, int lastStep)
    {
        Directory.CreateDirectory(Path.GetDirectoryName(path)!);
        AtomicFile.Write(path, copy =>
        {
            if (File.Exists(path))
            {
                using var old = new FileStream(
                    path,
                    FileMode.Open,
                    FileAccess.Read,
                    FileShare.ReadWrite | FileShare.Delete
                );
                old.CopyTo(copy);
            }

            TruncateFile(copy.SafeFileHandle, lastStep);
        });
    }

    /// <summary>
    /// Removes the lines of all steps after this one. Searches from the end of the file for the last losses to keep, and cuts the file after
    /// them. The line of a checkpoint may come after losses of later steps, because it's written when the checkpoint is saved. If such a line
    /// has to be kept, it's first moved to the new end of the file. If the process is killed in between, the next call removes the rest.
    /// </summary>
    private static void TruncateFile(SafeFileHandle file, int step)
    {
        var end = 0L;
        var late = new List<byte[]>();
        foreach (var (begin, bytes) in step <= 0 ? [] : ReadLinesBackwards(file))
        {
            if (MetricsLine.Parse(bytes) is not { } line || line.Step > step)
            {
                continue;
            }

            if (line.Kind == LineKind.Losses)
            {
                end = begin + bytes.Length + 1;
                break;
            }

            late.Add([.. bytes, LineFeed]);
        }

        late.Reverse();
        byte[] kept = [.. late.SelectMany(line => line)];
        RandomAccess.Write(file, kept, end);
        RandomAccess.SetLength(file, end + kept.Length);
    }

    private SafeFileHandle Open()
    {
        // An open file names its path in errors, so only create it through the pinned one.
        claim.Write(path, pinned =>
        {
            Directory.CreateDirectory(Path.GetDirectoryName(pinned)!);
            OpenHandle(pinned, FileMode.OpenOrCreate).Dispose();
        });
        var file = OpenHandle(path, FileMode.Open);
        if (claim?.Check() is { IsOwn: false } lost)
        {
            file.Dispose();
            throw new IOException(lost.Reason);
        }

        Remember(file);
        return file;
    }

    private void Remember(SafeFileHandle file)
    {
        _end = 0;
        _last = "";
        foreach (var (begin, bytes) in ReadLinesBackwards(file).Take(1))
        {
            _end = begin + bytes.Length + 1;
            _last = MetricsLine.Parse(bytes) is { } last ? WriteWithoutTime(last) : "";
        }
    }

    private static string WriteWithoutTime(MetricsLine line) => (line with { At = null }).Write();

    private static SafeFileHandle OpenHandle(string path, FileMode mode) =>
        File.OpenHandle(path, mode, FileAccess.ReadWrite, FileShare.ReadWrite | FileShare.Delete);

    /// <summary>Returns the complete lines of a file, last line first, each with its position.</summary>
    internal static IEnumerable<(long Begin, byte[] Bytes)> ReadLinesBackwards(SafeFileHandle file)
    {
        byte[] rest = []; // the end of a line that begins in an earlier block, with its line feed
        for (var at = RandomAccess.GetLength(file); at > 0; )
        {
            var block = new byte[Math.Min(BlockBytes, at) + rest.Length];
            at -= block.Length - rest.Length;
            for (int read = 0, count; read < block.Length - rest.Length; read += count)
            {
                count = RandomAccess.Read(file, block.AsSpan(read, block.Length - rest.Length - read), at + read);
                if (count == 0)
                {
                    yield break; // another grain truncated the file in the meantime
                }
            }

            rest.CopyTo(block, block.Length - rest.Length);
            var end = Array.LastIndexOf(block, LineFeed);
            while (end >= 0)
            {
                var feed = end == 0 ? -1 : Array.LastIndexOf(block, LineFeed, end - 1);
                if (feed < 0 && at > 0)
                {
                    break;
                }

                yield return (at + feed + 1, block[(feed + 1)..end]);
                end = feed;
            }

            rest = block[..(end + 1)];
            if (rest.Length > MaxLineBytes)
            {
                yield break; // no trial writes such a long line, so the file is damaged
            }
        }
    }
}
