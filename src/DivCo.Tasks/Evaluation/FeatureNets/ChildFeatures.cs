using System.Collections.Concurrent;
using System.Runtime.InteropServices;
using DivCo.Children;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Images.Packs;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Sampling;

namespace DivCo.Tasks.Evaluation.FeatureNets;

/// <summary>
/// A network in a child Python: InceptionV3, LPIPS, or the user's own. On the CPU, each thread that
/// calls it at the same time gets a child of its own, as far as the memory allows.
/// </summary>
internal sealed class ChildFeatures : IFeatureNet
{
    /// <summary>The most features for comparing distributions. The Frechet distance decomposes square matrices of this size.</summary>
    public const int MostFeatures = 4096;

    /// <summary>About twice the memory of a child that runs InceptionV3 on a batch.</summary>
    private const long BytesPerChild = 4L << 30;

    /// <summary>The most features of an image. Those of a whole batch must fit into one array.</summary>
    private const int MaxLength = 1 << 23;

    private readonly ConcurrentStack<ModuleProcess> _idle = [];
    private readonly SemaphoreSlim _places;
    private readonly FeatureInput _form;
    private readonly CancellationToken _kill;
    private readonly Func<ModuleProcess> _create;

    /// <summary>Opens a network, and tries it on such images at once.</summary>
    /// <exception cref="EvaluationException">The network can't be used. The message names it, the problem and what to do.</exception>
    /// <exception cref="ChildException">The child has ended, or its device has failed.</exception>
    public ChildFeatures(FeatureUse use, ModuleFile file, FeatureInput form, ChildHost host)
    {
        _form = form;
        _kill = host.Kill;
        _create = () =>
            new ModuleProcess($"{file.Name} cannot compare images", file, host, (content, isCode) =>
                new SetupRole.OpenFeatures(content!, isCode, host.Device, form.Channels)
            );
        _places = new(host.Gpu is null ? (int)Math.Max(1, HostMemory.Bytes / BytesPerChild) : 1);
        try
        {
            Length = MeasureLength(use == FeatureUse.Distribution ? MostFeatures : MaxLength, file.Name);
            Name = $"{file.Name} (file {HashFile(file.Path!)[..12]})";
        }
        catch
        {
            Dispose();
            throw;
        }
    }

    public string Name { get; }

    public int Length { get; }

    public float[] ComputeFeatures(float[] images)
    {
        using var results = new SharedFile();
        var length = Compute(images, results);
        if (length != Length)
        {
            throw new EvaluationException(
                $"{Name} returns {length} features for some images, and {Length} for others; return the same number for all"
            );
        }

        var features = new float[_form.GetShape(images)[0] * Length];
        var bytes = MemoryMarshal.AsBytes(features.AsSpan());
        if (results.Length < bytes.Length)
        {
            throw new ChildException(ChildFault.Crash, $"the Python of {Name} has written too few features");
        }

        results.Read(0, bytes);
        return features;
    }

    public void Dispose()
    {
        while (_idle.TryPop(out var child))
        {
            child.Dispose();
        }

        _places.Dispose();
    }

    private static string HashFile(string path)
    {
        using var file = StoredFile.OpenRead(path);
        return UploadContent.ComputeHash(file, path);
    }

    private int MeasureLength(int longest, string name)
    {
        const int Rows = 3;
        using var results = new SharedFile();
        var length = Compute(new float[Rows * _form.Channels * _form.Size.Pixels], results);
        return length >= 1 && length <= longest
            ? (int)length
            : throw new EvaluationException(
                $"{name} cannot compare images: it returns {length} features for each; expected 1 to {longest}"
            );
    }

    /// <summary>Leaves the features in a file, and returns their number for each image.</summary>
    private long Compute(float[] images, SharedFile results)
    {
        using var inputs = new SharedFile();
        inputs.Write(0, MemoryMarshal.AsBytes(images.AsSpan()));
        var entry = new TensorEntry("images", "F32", _form.GetShape(images), Offset: 0);

        _places.Wait(_kill);
        var child = _idle.TryPop(out var idle) ? idle : _create();
        try
        {
            return child.Call(new FeaturesRole.ComputeFeatures(inputs.Handle, results.Handle, entry), _kill).Length;
        }
        finally
        {
            _idle.Push(child);
            _places.Release();
        }
    }
}
