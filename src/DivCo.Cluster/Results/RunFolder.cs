using System.Text.Json;
using DivCo.Formats;
using DivCo.Platform;

namespace DivCo.Cluster.Results;

/// <summary>
/// The folder of one <c>divco run</c>, with the records and the addresses of its servers. It only lasts as long as the run, because the
/// next run takes the sweep from the sweep's folder.
/// </summary>
internal sealed record RunFolder(string Root)
{
    private const int MaxNoteBytes = 1 << 16;

    public string Name => Path.GetFileName(Root);

    public string Records => Path.Combine(Root, "records");

    /// <summary>File that the command locks. A copy of the results has the note too, but not the lock.</summary>
    public string LockFile => Path.Combine(Root, "lock");

    public string NoteFile => Path.Combine(Root, "note");

    /// <summary>Lists the runs of a results folder, including killed ones.</summary>
    public static List<(RunFolder Folder, RunNote Note)> List(ResultsLayout results) =>
        [
            .. from path in ListEntries(results.Runs, "*")
            let folder = new RunFolder(path)
            let note = folder.ReadNote()
            where note is not null
            select (folder, note),
        ];

    /// <summary>Returns the notes of the commands that are alive. Without file locks, that's none, and only the <see cref="Heartbeat"/> shows them.</summary>
    /// <param name="except">The name of a run to leave out.</param>
    public static List<RunNote> ListAlive(ResultsLayout results, string? except = null) =>
        [.. from run in List(results) where run.Folder.Name != except && run.Folder.IsLocked() select run.Note];

    /// <summary>Returns the live command that has reserved a sweep. Null if there is none.</summary>
    /// <inheritdoc cref="ListAlive" path="/param"/>
    public static RunNote? FindHolder(SweepFolder sweep, string? except = null) =>
        ListAlive(sweep.Results, except).Find(note => note.Sweep == sweep.Id);

    /// <summary>Returns the process ids of the servers that still save a sweep, after their command was killed.</summary>
    public static List<int> ListOrphans(SweepFolder sweep) =>
        [
            .. from run in List(sweep.Results)
            where run.Note.Sweep == sweep.Id && run.Folder.WasKilled(run.Note)
            from server in run.Folder.ListServers()
            select server,
        ];

    public string GetReadyFile(string server) => Path.Combine(Root, $"{server}.json");

    public IEnumerable<string> ListReadyFiles() => ListEntries(Root, "*.json");

    /// <summary>Returns true if the command ran on this machine, and is gone.</summary>
    public bool WasKilled(RunNote note) =>
        note.Host == Environment.MachineName && !Processes.IsRunning($"{note.Pid}") && !IsLocked();

    /// <summary>Returns the process ids of this run's servers on this machine. Each has this folder as an argument.</summary>
    public List<int> ListServers() => Processes.FindByArguments($"/{Name}\0");

    /// <returns>Null if the note is missing or damaged.</returns>
    public RunNote? ReadNote()
    {
        try
        {
            return new FileInfo(NoteFile) is { Exists: true, LinkTarget: null, Length: > 0 and <= MaxNoteBytes }
                ? UntrustedJson.Parse<RunNote>(File.ReadAllBytes(NoteFile), UntrustedJson.Stored)
                : null;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or InvalidDataException)
        {
            return null;
        }
    }

    public void Write(RunNote note) => AtomicFile.Write(NoteFile, JsonSerializer.Serialize(note, UntrustedJson.Stored));

    private static IEnumerable<string> ListEntries(string folder, string pattern)
    {
        try
        {
            return Directory.Exists(folder)
                ? Directory.GetFileSystemEntries(folder, pattern).Order(StringComparer.Ordinal)
                : [];
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return []; // a run may end at any moment
        }
    }

    private bool IsLocked()
    {
        try
        {
            using var free = File.OpenHandle(FolderBounds.RequireRegular(LockFile), share: FileShare.Read);
            return false;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return e.HResult == Errno.WouldBlock;
        }
    }
}
