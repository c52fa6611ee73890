using DivCo.Collectives;
using DivCo.Collectives.Shards;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>
/// The copies of one sum between a GPU and pinned memory. They are made in buckets, so the all-reduce can send the first buckets while later ones
/// are downloaded, and the GPU gets each bucket of the total as soon as it's finished. The caller's dispose scope owns the tensors.
/// </summary>
internal sealed class PinnedSums
{
    /// <summary>Number of elements in one copy.</summary>
    public const int BucketLength = 1 << 20;

    private readonly CudaContext _gpu;
    private readonly Tensor _result;
    private readonly List<(TreeNode Node, Tensor? Sum)> _sums = [];
    private readonly Queue<nint> _downloads = [];
    private readonly long _length;
    private long _downloaded;
    private long _uploaded;

    /// <summary>Starts all downloads, and waits for the first bucket.</summary>
    /// <param name="own">This rank's sums on the GPU, each as long as the result.</param>
    /// <param name="result">Receives the total on the GPU. It may be one of the sums.</param>
    /// <param name="pinned">Pinned memory with room for all sums, and at least for one.</param>
    public PinnedSums(CudaContext gpu, IReadOnlyList<(TreeNode Node, Tensor? Sum)> own, Tensor result, Tensor pinned)
    {
        _gpu = gpu;
        _result = result;
        _length = result.NumberOfElements;
        Total = pinned.narrow(0, 0, _length);

        List<(Tensor From, Tensor To)> copies = [];
        foreach (var (node, sum) in own)
        {
            var copy = sum is null ? null : pinned.narrow(0, _length * copies.Count, _length);
            _sums.Add((node, copy));
            if (sum is not null)
            {
                copies.Add((sum, copy!));
            }
        }

        for (var start = 0L; start < _length; start += BucketLength)
        {
            copies.ForEach(copy => CopyBucket(copy.From, copy.To, start));

            // Another trial on this GPU may record the event again, but that only moves it to a later point of the same stream.
            _downloads.Enqueue(gpu.Record(("downloaded", start), CudaContext.DefaultStream));
        }

        // Wait even if nothing was copied: the uploads of the last total must be finished before the host overwrites it.
        WaitForDownload(1);
    }

    /// <summary>The sums in pinned memory. Only the elements that <see cref="Progress"/> has waited for are valid.</summary>
    public IReadOnlyList<(TreeNode Node, Tensor? Sum)> Sums => _sums;

    /// <summary>Pinned memory for the total. It's also that of the first sum.</summary>
    public Tensor Total { get; }

    public SumProgress Progress => new(WaitForDownload, Upload);

    private void WaitForDownload(int elements)
    {
        for (; _downloaded < elements; _downloaded = EndOfBucket(_downloaded))
        {
            _gpu.Call("cuEventSynchronize", _downloads.Dequeue());
        }
    }

    private void Upload(int finished)
    {
        for (; _uploaded < _length && EndOfBucket(_uploaded) <= finished; _uploaded = EndOfBucket(_uploaded))
        {
            CopyBucket(Total, _result, _uploaded);
        }
    }

    private long EndOfBucket(long start) => Math.Min(start + BucketLength, _length);

    private void CopyBucket(Tensor from, Tensor to, long start)
    {
        var count = EndOfBucket(start) - start;
        LibTorch.Copy(from.narrow(0, start, count), to.narrow(0, start, count));
    }
}
