using System.Diagnostics;
using System.Globalization;
using DivCo.Formats;

namespace DivCo.Children;

/// <summary>The temporary folder of a trial's children. It belongs to their user, so the server itself may not be able to enter it.</summary>
/// <remarks>Each method throws an <see cref="IOException"/> if it fails.</remarks>
public sealed record ScratchFolder(string Path)
{
    public static string Parent => System.IO.Path.GetTempPath();

    /// <param name="mark">Lowercase letters by which <see cref="List"/> finds the folder after a crash.</param>
    public static ScratchFolder Create(string mark) =>
        new(Run("""mktemp -d -- "$0" """, $"{Parent}divco-{mark}-XXXXXX"));

    public static IEnumerable<ScratchFolder> List(string mark) =>
        from folder in new DirectoryInfo(Parent).GetDirectories($"divco-{mark}-??????")
        where folder.LinkTarget is null
        select new ScratchFolder(folder.FullName);

    /// <summary>Returns the bytes that the files take on the disk. Open files count even if they have no name.</summary>
    public long MeasureBytes()
    {
        const string Unnamed = """$(find /proc/[0-9]*/fd -lname "$0/* (deleted)" 2>/dev/null)""";
        var line = Run($"""du -skcH -- "$0" {Unnamed} 2>/dev/null | tail -n 1""", Path);
        return long.TryParse(line.Split('\t')[0], CultureInfo.InvariantCulture, out var blocks) ? blocks * 1024 : 0;
    }

    /// <summary>Deletes the folder, even if a step has made parts of it read-only.</summary>
    public void Delete()
    {
        if (Deletion.Decide(new WorkingFolder(Path)).IsAllowed)
        {
            Run("""rm -rf -- "$0" 2>/dev/null || { chmod -R u+rwX -- "$0" && rm -rf -- "$0"; }""", Path);
        }
    }

    private static string Run(string script, string path)
    {
        string[] arguments = ["-c", script, path];
        var command = ChildEnvironment.User?.CreateCommand("/bin/sh", arguments)
            ?? new ProcessStartInfo("/bin/sh", arguments);
        var (exitCode, output) = ChildUser.Run(command);
        return exitCode == 0 ? output : throw new IOException(output);
    }
}
