using System.IO.Compression;
using DivCo.Training.Checkpoints;
using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Tasks.Exported;

namespace DivCo.Training.Export;

/// <summary>
/// A copy of a network file from PyTorch in which all parameters are zeros, so that it needs only a few kilobytes. A checkpoint stores this copy next
/// to the weights, so the checkpoint can be used without the original file.
/// </summary>
internal static class NetworkOutline
{
    /// <summary>Returns the outlines of a trial's exported networks by their file names in a checkpoint.</summary>
    public static IReadOnlyDictionary<string, ReadOnlyMemory<byte>> CreateAll(TrainingConfig config) =>
        config
            .Model.Exported.Select(network => network.File)
            .Distinct()
            .Select(Read)
            .DistinctBy(outline => outline.Name)
            .ToDictionary(outline => outline.Name, outline => outline.Bytes);

    /// <exception cref="ExportedNetworkException">The file is malformed.</exception>
    public static (string Name, ReadOnlyMemory<byte> Bytes) Read(string path)
    {
        try
        {
            return Create(path);
        }
        catch (Exception e) when (e is InvalidDataException or NotSupportedException or ArgumentException)
        {
            throw new ExportedNetworkException($"its archive is damaged ({e.Message.TrimEnd('.')})", e);
        }
    }

    private static (string Name, ReadOnlyMemory<byte> Bytes) Create(string path)
    {
        using var file = StoredFile.OpenRead(path);
        var sha256 = StoredFile.ComputeHash(file, path);
        var parameters = ExportedArchive.Read(path).ParameterFiles;
        var zeros = new byte[1 << 16];
        using var source = new ZipArchive(file);
        var outline = new MemoryStream();
        using (var target = new ZipArchive(outline, ZipArchiveMode.Create, leaveOpen: true))
        {
            foreach (
                var entry in source.Entries.Where(entry =>
                    !entry.FullName.Contains("/sample_inputs/", StringComparison.Ordinal)
                )
            )
            {
                using var from = entry.Open();
                using var to = target.CreateEntry(entry.FullName, CompressionLevel.Optimal).Open();
                if (parameters.Contains(entry.Name))
                {
                    for (var left = entry.Length; left > 0; left -= zeros.Length)
                    {
                        to.Write(zeros, 0, (int)Math.Min(left, zeros.Length));
                    }
                }
                else
                {
                    from.CopyTo(to);
                }
            }
        }

        return (CheckpointFolder.NetworkFile(sha256), outline.ToArray());
    }
}
