using System.Buffers;
using System.IO.Pipelines;
using System.Runtime.CompilerServices;

namespace DivCo.Cluster.Trials;

/// <summary>
/// A reader of metrics.jsonl that works while the trial writes the file. It returns each line once, and keeps only one line in memory.
/// If the trial resumes from an earlier step, it reports some steps again with the same values. The reader skips these repetitions.
/// </summary>
/// <param name="afterStep">Lines up to this step are skipped. 0 for all lines, also that of step 0.</param>
internal sealed class MetricsReader(string path, int afterStep)
{
    private const int MaxLineBytes = 1 << 20;

    /// <summary>For each metric, the last step whose value was returned.</summary>
    private Dictionary<string, int> _read = [];

    private bool _hasReadStart;
    private long _end;
    private byte[] _last = [];

    /// <summary>Returns a reader that continues from the same line as this one.</summary>
    public MetricsReader Copy() =>
        new(path, afterStep)
        {
            _read = new(_read),
            _hasReadStart = _hasReadStart,
            _end = _end,
            _last = _last,
        };

    /// <summary>Returns the complete lines that were written since the last call.</summary>
    public async IAsyncEnumerable<MetricsLine> Read([EnumeratorCancellation] CancellationToken cancellation)
    {
        if (!File.Exists(path))
        {
            yield break;
        }

        await using var file = new FileStream(
            path,
            FileMode.Open,
            FileAccess.Read,
            FileShare.ReadWrite | FileShare.Delete,
            bufferSize: 0,
            useAsync: true
        );
        file.Position = _end = await IsSameFile(file, cancellation) ? _end : 0;
        var pipe = PipeReader.Create(file, new StreamPipeReaderOptions(bufferSize: 1 << 16, leaveOpen: true));
        for (var isWhole = false; !isWhole; )
        {
            var read = await pipe.ReadAsync(cancellation);
            var rest = read.Buffer;
            isWhole = read.IsCompleted;
            while (rest.PositionOf((byte)'\n') is { } feed)
            {
                _last = rest.Slice(0, feed).ToArray();
                _end += _last.Length + 1;
                rest = rest.Slice(rest.GetPosition(1, feed));
                if (MetricsLine.Parse(_last) is { } line && IsWanted(line) && IsNew(line))
                {
                    yield return line;
                }
            }

            if (rest.Length > MaxLineBytes)
            {
                throw new InvalidDataException($"{path} is damaged: it has a line of more than {MaxLineBytes} bytes");
            }

            pipe.AdvanceTo(rest.Start, rest.End);
        }
    }

    private bool IsWanted(MetricsLine line) => line.Step > afterStep || (line.Step, afterStep) == (0, 0);

    private bool IsNew(MetricsLine line)
    {
        // Later values may have overtaken it.
        var isNew = line.Kind == LineKind.Start && !_hasReadStart;
        _hasReadStart |= isNew;
        foreach (
            var name in line.Metrics.Keys.Where(name => !_read.TryGetValue(name, out var step) || line.Step > step)
        )
        {
            isNew = true;
            _read[name] = line.Step;
        }

        return isNew;
    }

    /// <summary>
    /// Returns true if the file still has the last line that was read, at the same
    /// position. If not, the trial has resumed from an earlier step and replaced the file.
    /// </summary>
    private async Task<bool> IsSameFile(FileStream file, CancellationToken cancellation)
    {
        if (_end == 0 || file.Length < _end)
        {
            return false;
        }

        var there = new byte[_last.Length];
        file.Position = _end - 1 - there.Length;
        return await file.ReadAtLeastAsync(there, there.Length, throwOnEndOfStream: false, cancellation) == there.Length
            && there.AsSpan().SequenceEqual(_last);
    }
}
