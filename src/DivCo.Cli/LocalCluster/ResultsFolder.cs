using DivCo.Cli.Output;
using DivCo.Cluster.Options;
using DivCo.Protocol;

namespace DivCo.Cli.LocalCluster;

/// <summary>
/// The results folder of a <c>divco run</c>, locked so that no other <c>divco run</c> uses it at the same time. Logs and other files of the servers are in
/// its subfolder <c>.divco</c>.
/// </summary>
internal sealed class ResultsFolder : IDisposable
{
    private readonly FileStream? _lock;

    /// <param name="locks">False for the tasks of a job, which share the folder. Their leader's server keeps other runs out.</param>
    /// <exception cref="CommandException">The folder can't be written, or another divco run uses it.</exception>
    public ResultsFolder(string path, bool locks = true)
    {
        Path = System.IO.Path.GetFullPath(path);
        if (WritableFolder.FindOtherOwner(Layout.Records) is { } problem)
        {
            throw new CommandException(ExitCode.Usage, $"--results {path}: {problem}");
        }

        try
        {
            Directory.CreateDirectory(Layout.ServerLogs);
            Directory.CreateDirectory(Layout.ReadyFiles);
        }
        catch (Exception failure) when (failure is IOException or UnauthorizedAccessException)
        {
            throw RefuseUnwritable(path, failure);
        }

        if (!locks)
        {
            return;
        }

        try
        {
            _lock = new FileStream(Layout.RunLock, FileMode.OpenOrCreate, FileAccess.ReadWrite, FileShare.None);
            File.WriteAllText(Layout.RunHolder, $"process {Environment.ProcessId} on {Environment.MachineName}");
        }
        catch (IOException failure) when (failure.HResult == Errno.WouldBlock)
        {
            _lock?.Dispose();
            var holder = File.Exists(Layout.RunHolder) ? $" ({File.ReadAllText(Layout.RunHolder)})" : "";
            throw new CommandException(
                ExitCode.Usage,
                $"--results {path}: another divco run uses this folder{holder}; "
                    + $"wait until it ends, or use another folder: --results {FindUnusedName(path)}"
            );
        }
        catch (Exception failure) when (failure is IOException or UnauthorizedAccessException)
        {
            _lock?.Dispose();
            throw RefuseUnwritable(path, failure);
        }
    }

    public string Path { get; }

    public ResultsLayout Layout => new(Path);

    /// <summary>Checks that no other run has the folder at the moment. Doesn't create it.</summary>
    /// <inheritdoc cref="ResultsFolder(string, bool)" path="/exception"/>
    public static void ThrowIfUsed(string path)
    {
        if (File.Exists(new ResultsLayout(path).RunLock))
        {
            new ResultsFolder(path).Dispose();
        }
    }

    public string Log(string server) => System.IO.Path.Combine(Layout.ServerLogs, server + ".log");

    public string ReadyFile(string server) => System.IO.Path.Combine(Layout.ReadyFiles, server + ".json");

    public void Dispose() => _lock?.Dispose();

    /// <summary>Returns the first unused name of results-2, results-3 and so on.</summary>
    private static CommandException RefuseUnwritable(string path, Exception failure) =>
        new(ExitCode.Usage, $"--results {path}: cannot be written: {failure.Message}");

    private static string FindUnusedName(string path) =>
        Enumerable
            .Range(2, int.MaxValue - 2)
            .Select(number => $"{System.IO.Path.TrimEndingDirectorySeparator(path)}-{number}")
            .First(name => !System.IO.Path.Exists(name));
}
