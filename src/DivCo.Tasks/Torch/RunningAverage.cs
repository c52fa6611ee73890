using DivCo.Sweeps.Settings;
using static TorchSharp.torch;

namespace DivCo.Tasks.Torch;

/// <summary>
/// An exponential moving average of weights over the steps of a trial. Images generated from the average are better than those from the newest
/// weights, because the newest weights fluctuate around the average. The average adapts quickly at first, so that a short training isn't dominated by
/// the initial weights.
/// </summary>
/// <param name="sources">The weights, which continue to be trained.</param>
/// <param name="decay">The share of the average that is kept in each step, or 0 for no average. In the first steps, a smaller share is kept.</param>
internal sealed class RunningAverage(IReadOnlyList<FlatTensors> sources, double decay, ComputeDevice device)
    : IDisposable
{
    private readonly OrderedDictionary<FlatTensors, FlatTensors> _averages = new(
        sources.Where(_ => decay > 0).Select(source => KeyValuePair.Create(source, CopyOf(source)))
    );

    /// <summary>A float32 scalar: 1 if the average won't move after the current step, and otherwise 0.</summary>
    private readonly Tensor _hold = device.Zeros([]).DetachFromDisposeScope();
    private readonly Tensor _moves = device.Zeros([]).DetachFromDisposeScope();

    /// <summary>The parts of all averages, the newest first.</summary>
    private List<Part> _parts = [];

    public IReadOnlyList<FlatTensors> Tensors => _averages.Values;

    /// <summary>Returns the running average of the given weights. Null if no average is kept for them.</summary>
    public FlatTensors? Find(FlatTensors source) => _averages.GetValueOrDefault(source);

    /// <summary>Keeps the average from moving in this step, if an update of its weights is skipped.</summary>
    public void HoldIfSkipped(UpdateVerdict verdict)
    {
        if (_averages.Count > 0)
        {
            _hold.masked_fill_(verdict.IsSkipped, 1);
        }
    }

    /// <summary>Sets whether the average stays as it is in this step, after the state was overwritten.</summary>
    public void SetHold(bool isHeld) => _hold.fill_(isHeld ? 1 : 0);

    /// <summary>Sets the steps from which the averages count. Call it before <see cref="Add"/>.</summary>
    /// <param name="findStart">Gets the name of a weight.</param>
    public void SetStarts(Func<string, int> findStart) =>
        _parts = [
            .. from pair in _averages
            from range in BufferPart.Split(pair.Key.Layout, findStart)
            let start = findStart(range.First)
            orderby start descending
            select new Part(pair.Key, pair.Value, range, start),
        ];

    /// <summary>Adds the current weights to the average after a step, unless it's held. It neither waits for a GPU nor allocates its memory.</summary>
    /// <param name="step">Number of completed steps, including this one.</param>
    public void Add(int step)
    {
        if (_averages.Count == 0)
        {
            return;
        }

        using var _ = no_grad();
        using var scope = NewDisposeScope();
        if (!device.IsCpu)
        {
            _moves.copy_(_hold).logical_not_();
            _parts.ForEach(part => Move(part, step));
        }
        else if (ComputeDevice.Read<float>(_hold)[0] == 0)
        {
            _parts.ForEach(part => Move(part, step));
        }

        SetHold(false);
    }

    public void Dispose()
    {
        _hold.Dispose();
        _moves.Dispose();
        foreach (var tensors in Tensors)
        {
            tensors.Dispose();
        }
    }

    /// <summary>Moves one part. A GPU multiplies a held average by 1, and adds 0 times the weights.</summary>
    private void Move(Part part, int step)
    {
        var kept = OptimizerConfig.LimitDecay(decay, step - part.Start);
        var share = 1 - kept;
        var source = part.Range.Select(part.Source.Buffer);
        var average = part.Range.Select(part.Average.Buffer);
        if (device.IsCpu)
        {
            average.mul_(kept).add_(source, share);
            return;
        }

        // Older parts come later and keep more, so each can raise the factor in place.
        average.mul_(_hold.clamp_min_(kept)).addcmul_(_moves, source, share);
    }

    private static FlatTensors CopyOf(FlatTensors source)
    {
        var copy = new FlatTensors(source.Layout, source.Device);
        copy.CopyFrom(source);
        return copy;
    }

    private sealed record Part(FlatTensors Source, FlatTensors Average, BufferPart Range, int Start);
}
