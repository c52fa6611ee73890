using System.Security.Cryptography;
using System.Text.Json.Nodes;
using DivCo.Cli.Output;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using Grpc.Core;

namespace DivCo.Cli.Connection;

internal sealed record DownloadedFile(string Path, long Bytes, string Sha256);

/// <summary>Downloads files. A file only gets its final name after its size and SHA-256 have been checked. Never overwrites existing files.</summary>
internal static class Download
{
    private const int MaxFiles = 100;

    /// <summary>Downloads files into a new folder. The folder only gets its name when all files are complete.</summary>
    public static async Task<IReadOnlyList<DownloadedFile>> ToNewFolderAsync(
        IAsyncStreamReader<FileChunk> chunks,
        string parent,
        string name,
        CancellationToken cancel
    )
    {
        var target = Path.Combine(Path.GetFullPath(parent), ValidateName(name));
        ThrowIfExists(target);
        Directory.CreateDirectory(Path.GetFullPath(parent));
        var partial = $"{target}.partial-{Guid.NewGuid():N}";
        Directory.CreateDirectory(partial);
        try
        {
            var files = await ReceiveAsync(chunks, partial, cancel);
            Directory.Move(partial, target);
            return [.. files.Select(file => file with { Path = Path.Combine(target, Path.GetFileName(file.Path)) })];
        }
        finally
        {
            Remove(partial);
        }
    }

    /// <summary>Downloads files into a folder, which may already exist.</summary>
    public static async Task<IReadOnlyList<DownloadedFile>> ToFolderAsync(
        IAsyncStreamReader<FileChunk> chunks,
        string folder,
        CancellationToken cancel
    )
    {
        var root = Directory.CreateDirectory(folder).FullName;
        var partial = Path.Combine(root, $".partial-{Guid.NewGuid():N}");
        Directory.CreateDirectory(partial);
        try
        {
            var files = await ReceiveAsync(chunks, partial, cancel);
            var placed = new List<DownloadedFile>();
            foreach (var file in files)
            {
                var target = Path.Combine(root, Path.GetFileName(file.Path));
                ThrowIfExists(target);
                File.Move(file.Path, target, overwrite: false);
                placed.Add(file with { Path = target });
            }

            return placed;
        }
        finally
        {
            Remove(partial);
        }
    }

    public static ExitCode PrintFiles(IReadOnlyList<DownloadedFile> files, Terminal terminal)
    {
        if (terminal.Json)
        {
            terminal.WriteJson(
                new JsonObject
                {
                    ["files"] = new JsonArray([
                        .. files.Select(file => new JsonObject
                        {
                            ["path"] = file.Path,
                            ["bytes"] = file.Bytes,
                            ["sha256"] = file.Sha256,
                        }),
                    ]),
                }
            );
            return ExitCode.Ok;
        }

        foreach (var file in files)
        {
            terminal.Out.WriteLine($"{file.Sha256}  {Display.FormatPath(file.Path)}");
        }

        return ExitCode.Ok;
    }

    private static async Task<List<DownloadedFile>> ReceiveAsync(
        IAsyncStreamReader<FileChunk> chunks,
        string folder,
        CancellationToken cancel
    )
    {
        var files = new List<DownloadedFile>();
        var more = await chunks.MoveNext(cancel);
        while (more)
        {
            var first = chunks.Current;
            var path = Path.Combine(folder, ValidateName(first.File));
            if (files.Count == MaxFiles || File.Exists(path))
            {
                throw new CommandException(
                    ExitCode.Failed,
                    files.Count == MaxFiles
                        ? $"the server sent more than {MaxFiles} files"
                        : $"the server sent {first.File} twice"
                );
            }

            using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
            await using var stream = new FileStream(path, FileMode.CreateNew, FileAccess.Write);
            var received = 0UL;
            do
            {
                received += (ulong)chunks.Current.Data.Length;
                if (received > first.Size)
                {
                    throw new CommandException(
                        ExitCode.Failed,
                        $"{first.File}: the server sent more than the announced {first.Size} bytes"
                    );
                }

                hash.AppendData(chunks.Current.Data.Span);
                await stream.WriteAsync(chunks.Current.Data.Memory, cancel);
                more = await chunks.MoveNext(cancel);
            } while (more && chunks.Current.File == first.File);

            stream.Flush(flushToDisk: true);
            var sha256 = Convert.ToHexStringLower(hash.GetCurrentHash());
            if (received != first.Size || sha256 != first.Sha256)
            {
                throw new CommandException(
                    ExitCode.Failed,
                    $"{first.File}: corrupted during the download: {received} of {first.Size} bytes, "
                        + $"SHA-256 {sha256} instead of {first.Sha256}; download it again"
                );
            }

            files.Add(new(path, (long)received, sha256));
        }

        return files.Count > 0 ? files : throw new CommandException(ExitCode.Failed, "the server sent no file");
    }

    /// <summary>Returns the name if it's safe. Throws if a server sends a path instead of a name, because the path could lead to another folder.</summary>
    private static string ValidateName(string name) =>
        name.Length is > 0 and <= 200
        && name is not ("." or "..")
        && !name.Any(character => character is '/' or '\\' || char.IsControl(character))
            ? name
            : throw new CommandException(
                ExitCode.Failed,
                $"the server sent an invalid file name: '{Violation.Shorten(name)}'"
            );

    public static void ThrowIfExists(string path)
    {
        if (Path.Exists(path))
        {
            throw new CommandException(
                ExitCode.Failed,
                $"{Display.FormatPath(path)} already exists; remove it, or choose another folder with --to"
            );
        }
    }

    private static void Remove(string partial)
    {
        if (Directory.Exists(partial))
        {
            Deletion.Delete(new WorkingFolder(partial));
        }
    }
}
