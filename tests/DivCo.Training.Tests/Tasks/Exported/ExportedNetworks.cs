using System.IO.Compression;
using System.Runtime.InteropServices;
using DivCo.Training.Tasks.Exported;
using DivCo.Training.Torch;

namespace DivCo.Training.Tests.Tasks.Exported;

/// <summary>The networks that <c>Networks/networks.py</c> exported from PyTorch, and altered copies of them.</summary>
internal static class ExportedNetworks
{
    public static string PathOf(string file) =>
        Path.Combine(AppContext.BaseDirectory, "Tasks", "Exported", "Networks", file);

    public static ExportedNetwork Open(string file, bool isForGpus = false) =>
        Open(File.OpenRead(PathOf(file)), isForGpus);

    public static ExportedNetwork Open(Stream file, bool isForGpus = false)
    {
        using var bytes = new MemoryStream();
        using (file)
        {
            file.CopyTo(bytes);
        }

        var archive = ExportedArchive.Read(() => new MemoryStream(bytes.ToArray()));
        return new ExportedNetwork(archive, "generator", ComputeDevice.Cpu, isForGpus: isForGpus);
    }

    public static float[] Floats(string file) =>
        MemoryMarshal.Cast<byte, float>(File.ReadAllBytes(PathOf(file))).ToArray();

    /// <summary>Writes a copy of a network as <c>requires_grad_(False)</c> leaves it, and returns its path.</summary>
    public static string Freeze(string file, TemporaryFolder folder)
    {
        using var frozen = With(file, "\"requires_grad\": true", "\"requires_grad\": false");
        File.WriteAllBytes(folder.File(file), frozen.ToArray());
        return folder.File(file);
    }

    /// <summary>Returns a copy of a network file. In its JSON files, <paramref name="text"/> is replaced with <paramref name="other"/>.</summary>
    public static MemoryStream With(string file, string text, string other)
    {
        var changed = new MemoryStream();
        var found = false;
        using (var source = ZipFile.OpenRead(PathOf(file)))
        using (var target = new ZipArchive(changed, ZipArchiveMode.Create, leaveOpen: true))
        {
            foreach (var entry in source.Entries)
            {
                using var from = entry.Open();
                using var to = target.CreateEntry(entry.FullName, CompressionLevel.NoCompression).Open();
                if (!entry.Name.EndsWith(".json", StringComparison.Ordinal))
                {
                    from.CopyTo(to);
                    continue;
                }

                var json = new StreamReader(from).ReadToEnd();
                found |= json.Contains(text, StringComparison.Ordinal);
                to.Write(System.Text.Encoding.UTF8.GetBytes(json.Replace(text, other, StringComparison.Ordinal)));
            }
        }

        Assert.True(found, $"{file} has no {text}");
        changed.Position = 0;
        return changed;
    }
}
