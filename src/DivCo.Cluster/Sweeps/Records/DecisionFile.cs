using System.Text;
using DivCo.Cluster.Results;
using DivCo.Formats;
using Microsoft.Extensions.Logging.Abstractions;

namespace DivCo.Cluster.Sweeps;

/// <summary>
/// The file decisions.jsonl in a sweep's results folder: a copy of the sweep's journal, for the case that the journal is lost or
/// restored from an old backup. It begins with a snapshot, and then has a line for each turn. See <see cref="SweepRecord"/>.
/// </summary>
internal sealed class DecisionFile(SweepFolder folder, ILogger log)
{
    /// <summary>Enough for the end of a line, which has its writer and the turn before it.</summary>
    private const int EndBytes = 256;

    private readonly string _path = folder.Decisions;

    /// <summary>Why the file wasn't used, for users. Null if nothing was wrong with it.</summary>
    private string? _fault;

    /// <summary>Writes batches into a new file, one in each line.</summary>
    public static void WriteAll(string path, IEnumerable<SweepBatch> batches) => AtomicFile.Write(path, file =>
        {
            foreach (var batch in batches)
            {
                file.Write([.. batch.ToJson(), (byte)'\n']);
            }
        });

    /// <summary>Returns a short text that changes with the file's content, and is quick to read. Empty if the file is missing.</summary>
    public string ReadVersion()
    {
        try
        {
            using var file = File.OpenHandle(
                FolderBounds.RequireRegular(_path),
                share: FileShare.ReadWrite | FileShare.Delete
            );
            var length = RandomAccess.GetLength(file);
            var end = new byte[Math.Min(length, EndBytes)];
            RandomAccess.Read(file, end, length - end.Length);
            return $"{length} {Encoding.ASCII.GetString(end)}";
        }
        catch (Exception e) when (e is FileNotFoundException or DirectoryNotFoundException)
        {
            return "";
        }
    }

    /// <summary>Reads a sweep's file, and returns a message if it can't be used. Null if it can, or if there is none.</summary>
    public static string? FindFault(SweepFolder folder)
    {
        var file = new DecisionFile(folder, NullLogger.Instance);
        file.Read();
        return file._fault;
    }

    /// <summary>Reads the last complete line. Null if the file is missing or a link, or the line is damaged.</summary>
    public SweepBatch? ReadLast()
    {
        // A killed server may leave an unfinished last line.
        var lines = File.Exists(_path) && !FolderBounds.IsIrregular(_path) ? File.ReadLines(_path).TakeLast(2) : [];
        return lines.Reverse().Select(TryParse).FirstOrDefault(batch => batch is not null);
    }

    /// <summary>Reads the sweep. Null if the file is missing, damaged or from another version.</summary>
    public CoordinatorState? Read()
    {
        _fault = OtherVersion.Explain(folder);
        if (_fault is not null)
        {
            return null;
        }

        try
        {
            if (FolderBounds.IsIrregular(_path))
            {
                throw new InvalidDataException("it's a link, a pipe or a device");
            }

            return File.Exists(_path) && ReadBatches() is [_, ..] batches ? Combine(batches) : null;
        }
        catch (InvalidDataException e)
        {
            _fault =
                $"{_path} isn't used, because {e.Message}; trials keep their checkpoints. If the sweep isn't listed, submit its file again with the same --id";
            log.LogWarning("{Fault}", _fault);
            return null;
        }
    }

    /// <summary>Adds a line, and flushes it to disk. Otherwise, the folder would look like an earlier copy after a power failure.</summary>
    public void Append(byte[] batch)
    {
        using var file = File.OpenHandle(_path, FileMode.Open, FileAccess.Write, FileShare.ReadWrite);
        RandomAccess.Write(file, [.. batch, (byte)'\n'], RandomAccess.GetLength(file));
        RandomAccess.FlushToDisk(file);
    }

    /// <summary>Makes a copy of a file that can't be used, because somebody may want to repair it.</summary>
    public void KeepDamaged()
    {
        if (new FileInfo(_path) is { Exists: true, LinkTarget: null } file)
        {
            using var damaged = file.OpenRead();
            AtomicFile.Write($"{_path}.old-{file.Length}", damaged.CopyTo);
        }
    }

    /// <exception cref="InvalidDataException">A line is damaged or missing.</exception>
    private List<SweepBatch> ReadBatches()
    {
        var lines = File.ReadLines(_path).Select(TryParse).ToList();
        List<SweepBatch> batches = [];

        // A killed server may leave an unfinished last line.
        foreach (var batch in lines is [_, .., null] ? lines.SkipLast(1) : lines)
        {
            if (batch is null || batch.Turn - batches.LastOrDefault()?.Turn is not (null or 0 or 1))
            {
                throw new InvalidDataException(
                    $"line {batches.Count + 1} is damaged or from another release, or a line before it is missing"
                );
            }

            batches.Add(batch);
        }

        return batches;
    }

    /// <exception cref="InvalidDataException">The batches don't give a valid state.</exception>
    private static CoordinatorState Combine(List<SweepBatch> batches)
    {
        if (StateRules.FindSettingsFault(batches) is { } invalid)
        {
            throw new InvalidDataException(invalid);
        }

        var state = SweepBatch.Combine(batches);
        return StateRules.FindFault(state) is { } fault ? throw new InvalidDataException(fault) : state;
    }

    private static SweepBatch? TryParse(string line)
    {
        try
        {
            return SweepBatch.Parse(Encoding.UTF8.GetBytes(line));
        }
        catch (InvalidDataException)
        {
            return null;
        }
    }
}
