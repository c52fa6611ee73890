using System.Diagnostics;

namespace DivCo.Tests;

/// <summary>A small, separate file system, mounted at a folder. Tests can fill it or make it read-only.</summary>
internal sealed class SmallDisk : IDisposable
{
    private readonly string _path;
    private bool _isReadOnly;

    private SmallDisk(string path) => _path = path;

    /// <summary>The file that <see cref="Fill"/> writes.</summary>
    public string Filler => Path.Combine(_path, ".filler");

    /// <summary>Mounts the file system. Skips the test if this machine doesn't allow mounts.</summary>
    /// <param name="names">Maximum number of files and hard links. 0 for no limit.</param>
    public static SmallDisk Mount(string path, int megabytes = 16, int names = 0)
    {
        Directory.CreateDirectory(path);
        var refusal = Environment.IsPrivilegedProcess
            ? Run("mount", "-t", "tmpfs", "-o", $"size={megabytes}m,nr_inodes={names}", "divco-test", path)
            : "this needs root";
        Assert.SkipWhen(refusal is not null, $"No small disk could be mounted: {refusal}");
        return new SmallDisk(path);
    }

    /// <summary>Mounts a file system that supports <see cref="Freeze"/>. Skips the test if this machine can't.</summary>
    public static SmallDisk MountFreezable(string path)
    {
        Directory.CreateDirectory(path);
        var refusal = Run(
            "sh",
            "-c",
            """mkfs.ext4 -q "$0.image" 64M >/dev/null && mount -o loop "$0.image" "$0" """,
            path
        );
        Assert.SkipWhen(refusal is not null, $"No small disk could be mounted: {refusal}");
        return new SmallDisk(path);
    }

    /// <summary>Blocks all writes for a while, and then returns. A shell ends the freeze, even if the test is killed.</summary>
    public void Freeze(int seconds) =>
        Assert.Null(
            Run("setsid", "--wait", "sh", "-c", $"""fsfreeze -f "$0" && sleep {seconds} && fsfreeze -u "$0" """, _path)
        );

    /// <summary>Fills the disk page by page, so that no free page is left.</summary>
    public void Fill()
    {
        var page = new byte[Environment.SystemPageSize];
        using var file = new FileStream(Filler, FileMode.Append, FileAccess.Write, FileShare.None, bufferSize: 0);
        try
        {
            while (true)
            {
                file.Write(page);
            }
        }
        catch (IOException)
        {
            // The disk is full.
        }
    }

    public void Empty() => File.Delete(Filler);

    /// <summary>Makes the folder read-only, even while files in it are open for writing.</summary>
    public void MakeReadOnly()
    {
        // Linux can't make a mount read-only while files are open for writing through it. So create
        // a second mount of the same files, make that one read-only, and mount it over the folder.
        var prepared = Directory.CreateDirectory($"{_path}-read-only").FullName;
        Assert.Null(Run("mount", "--bind", _path, prepared));
        Assert.Null(Run("mount", "-o", "remount,bind,ro", prepared));
        Assert.Null(Run("mount", "--bind", prepared, _path));
        _isReadOnly = true;
        Assert.Null(Run("umount", prepared));
        Directory.Delete(prepared);
    }

    public void MakeWritable()
    {
        Assert.Null(Run("umount", "--lazy", _path));
        _isReadOnly = false;
    }

    public void Dispose()
    {
        if (_isReadOnly)
        {
            MakeWritable();
        }

        Run("umount", "--lazy", _path);
    }

    /// <summary>Runs a command and returns its errors. Null if it succeeded.</summary>
    private static string? Run(string command, params string[] arguments)
    {
        using var process = Process.Start(new ProcessStartInfo(command, arguments) { RedirectStandardError = true })!;
        var errors = process.StandardError.ReadToEnd();
        process.WaitForExit();
        return process.ExitCode == 0 ? null : errors;
    }
}
