using System.Text;
using System.Text.Json;
using DivCo.Cluster.Trials;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// The file decisions.jsonl in a sweep's results folder. It lists everything that the sweep knew and
/// decided, for users and for divco restore. Each line is first written to the sweep's journal (see
/// <see cref="SweepRecord"/>), and stays there until this file is flushed to disk. So a crash loses no line.
/// </summary>
internal sealed class DecisionFile(string folder)
{
    public const string Name = "decisions.jsonl";

    private readonly List<SweepEvent> _pending = [];

    /// <summary>Length to which the first write truncates the file. Null after the first write.</summary>
    private long? _truncateTo;

    private string Path => System.IO.Path.Combine(folder, Name);

    /// <summary>
    /// Sets the events that may be missing in the file. Doesn't write them yet: the
    /// sweep may be opened only for reading, while another server writes the file.
    /// </summary>
    /// <param name="length">Length of the file when the journal was last truncated.</param>
    /// <param name="since">
    /// Events that were added to the journal since then. The next write truncates the file to <paramref name="length"/>, then appends these events.
    /// </param>
    public void Open(long length, IEnumerable<SweepEvent> since)
    {
        _truncateTo = length;
        _pending.Clear();
        _pending.AddRange(since);
    }

    /// <summary>Returns the turn of the last readable line, and the file's length without an unfinished last line. Zeros if there is no file.</summary>
    public (long Turn, long Length) ReadEnd()
    {
        if (!File.Exists(Path))
        {
            return default;
        }

        using var file = File.OpenHandle(Path, FileMode.Open, FileAccess.Read, FileShare.ReadWrite | FileShare.Delete);
        var length = 0L;
        foreach (var (begin, bytes) in MetricsFile.ReadLinesBackwards(file))
        {
            length = Math.Max(length, begin + bytes.Length + 1);
            try
            {
                return (SweepEvent.Parse(Encoding.UTF8.GetString(bytes)).Turn, length);
            }
            catch (JsonException)
            {
                // Try the line before it.
            }
        }

        return (0, length);
    }

    /// <summary>Keeps a copy of a damaged file, because the next write removes the lines that the record lacks.</summary>
    /// <returns>The path of the copy.</returns>
    public string KeepCopy(long lastTurn)
    {
        var copy = $"{Path}.old-{lastTurn}";
        File.Copy(Path, copy, overwrite: true);
        return copy;
    }

    /// <summary>Appends events to the file. If that fails, the next call writes them too.</summary>
    public void Add(IEnumerable<SweepEvent> events)
    {
        _pending.AddRange(events);
        Write();
    }

    /// <summary>
    /// Flushes the file to disk and returns its length. Returns null if that fails.
    /// The journal must not be truncated then, because it has the only complete copy.
    /// </summary>
    public long? Flush()
    {
        Write();
        if (_pending.Count > 0)
        {
            return null;
        }

        if (!File.Exists(Path))
        {
            return 0;
        }

        try
        {
            using var file = new FileStream(Path, FileMode.Open, FileAccess.Write, FileShare.ReadWrite);
            file.Flush(flushToDisk: true);
            return file.Length;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }

    /// <summary>Reads all events. Skips repeated lines and an unfinished last line. A killed server may leave both.</summary>
    /// <exception cref="InvalidDataException">A line is damaged. The message has the line number.</exception>
    public static IEnumerable<SweepEvent> Read(string path)
    {
        var (number, turn, seen, fault) = (0, 0L, new HashSet<(SweepEventKind, int?)>(), (JsonException?)null);
        foreach (var line in File.ReadLines(path))
        {
            if (fault is not null)
            {
                throw new InvalidDataException($"{path} is damaged in line {number}: {fault.Message}", fault);
            }

            number++;
            SweepEvent one;
            try
            {
                one = SweepEvent.Parse(line);
            }
            catch (JsonException e)
            {
                fault = e;
                continue;
            }

            if (one.Turn > turn)
            {
                turn = one.Turn;
                seen.Clear();
            }

            // A turn (round of decisions) has at most one line of each kind per trial, so any further line is a repetition.
            if (one.Turn == turn && seen.Add((one.Kind, one.Trial)))
            {
                yield return one;
            }
        }
    }

    private void Write()
    {
        if (_pending.Count == 0)
        {
            return;
        }

        TruncateOnce();
        var text = new StringBuilder();
        foreach (var one in _pending)
        {
            text.Append(one.ToJson()).Append('\n');
        }

        try
        {
            Directory.CreateDirectory(folder);
            var length = File.Exists(Path) ? new FileInfo(Path).Length : 0;
            try
            {
                File.AppendAllText(Path, text.ToString());
            }
            catch (IOException)
            {
                // If the disk became full, only a part of the text was written. Remove that part.
                using var file = new FileStream(Path, FileMode.Open, FileAccess.Write, FileShare.Read);
                file.SetLength(length);
                throw;
            }

            _pending.Clear();
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The journal still has the events, and the next write tries again.
        }
    }

    /// <summary>Removes the lines that the journal still has, because the next write appends them again.</summary>
    private void TruncateOnce()
    {
        try
        {
            if (_truncateTo is { } length && File.Exists(Path) && new FileInfo(Path).Length > length)
            {
                using var file = new FileStream(Path, FileMode.Open, FileAccess.Write, FileShare.Read);
                file.SetLength(length);
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The lines will be in the file twice. Readers skip the repetitions.
        }

        _truncateTo = null;
    }
}
