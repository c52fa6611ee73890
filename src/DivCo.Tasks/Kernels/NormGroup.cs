using System.Runtime.CompilerServices;

namespace DivCo.Tasks.Kernels;

/// <summary>
/// Computes a norm with its scales, shifts and leaky ReLU for one group at a time. Threads divide the group's <i>slices</i> of pixels among
/// themselves, and the slices' sums are joined in their order, in float64.
/// </summary>
internal sealed unsafe class NormGroup<T> : IDisposable
    where T : unmanaged, ILanes<T>
{
    private const int SliceValues = 1 << 16;

    private readonly Workspace _workspace = new();
    private readonly NormShape _shape;
    private readonly NormTensors _tensors;
    private readonly Team _team;
    private readonly Part[] _slices;

    /// <summary>Two planes of sums, with a row for each slice.</summary>
    private readonly Planes _sums;

    /// <summary>The arguments of <see cref="NormPasses{T}.ApplyGradient"/>.</summary>
    private readonly Planes _terms;

    private readonly ChannelNorms _norms;

    public NormGroup(NormShape shape, NormTensors tensors, Team team)
    {
        _shape = shape;
        _tensors = tensors;
        _team = team;
        _slices = Part.All(shape.Pixels).Cut(Part.DivideUp(SliceValues, shape.Channels));
        _sums = _workspace.Take(2, _slices.Length, shape.Channels);

        var numbers = _workspace.Take(5, 1, shape.Channels);
        Workspace.Clear(numbers.Start, 5 * numbers.Plane);
        _norms = new(numbers.Pick(0).Start, numbers.Pick(1).Start, numbers.Pick(2).Start, shape.Slope);
        _terms = numbers.Pick(3);
    }

    /// <summary>Number of channels that share a mean and a variance.</summary>
    private int Joined => _shape.Channels / _shape.Statistics;

    /// <summary>Writes a group's means and variances.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public void Measure(int group)
    {
        MeasureSlices(group);
        var joined = Joined;
        for (var statistic = 0; statistic < _shape.Statistics; statistic++)
        {
            double count = 0;
            double mean = 0;
            double squares = 0;
            for (var slice = 0; slice < _slices.Length; slice++)
            {
                for (var channel = statistic * joined; channel < (statistic + 1) * joined; channel++)
                {
                    var sums = _sums.From(slice, channel);
                    var change = *sums.Start - mean;
                    var share = _slices[slice].Count / (count + _slices[slice].Count);
                    mean += share * change;
                    squares += *sums.Pick(1).Start + (count * share * change * change);
                    count += _slices[slice].Count;
                }
            }

            _tensors.Means[(group * _shape.Statistics) + statistic] = (float)mean;
            _tensors.Variances[(group * _shape.Statistics) + statistic] = (float)(squares / count);
        }
    }

    /// <summary>Writes a group of the output, after <see cref="Measure"/>.</summary>
    public void Apply(int group, float* output)
    {
        SetNorms(group);
        ForEachSlice(group, (_, start, pixels) =>
            NormPasses<T>.Apply(_tensors.Input + start, output + start, pixels, _shape.Channels, _norms)
        );
    }

    /// <summary>Writes a group's gradients.</summary>
    public void Backpropagate(int group, NormGradients gradients)
    {
        SetNorms(group);
        Workspace.Clear(_sums.Start, 2 * _sums.Plane);
        ForEachSlice(group, (slice, start, pixels) =>
            NormPasses<T>.SumGradient(
                _tensors.Input + start,
                gradients.Output + start,
                pixels,
                _shape.Channels,
                _norms,
                _sums.From(slice, 0)
            )
        );
        SetTerms(group, gradients);
        ForEachSlice(group, (_, start, pixels) =>
            NormPasses<T>.ApplyGradient(
                _tensors.Input + start,
                gradients.Output + start,
                gradients.Input + start,
                pixels,
                _shape.Channels,
                _norms,
                _terms
            )
        );
    }

    public void Dispose() => _workspace.Dispose();

    private void MeasureSlices(int group)
    {
        Workspace.Clear(_sums.Start, 2 * _sums.Plane);
        ForEachSlice(group, (slice, start, pixels) =>
            NormPasses<T>.Measure(_tensors.Input + start, pixels, _shape.Channels, _sums.From(slice, 0))
        );
    }

    /// <param name="work">Gets the slice's number, the index of its first value in the tensor, and its number of pixels.</param>
    private void ForEachSlice(int group, Action<int, nint, int> work) =>
        _team.Divide(Part.All(_slices.Length), (_, own) =>
        {
            for (var slice = own.Start; slice < own.End; slice++)
            {
                var start = (group * _shape.GroupLength) + ((nint)_slices[slice].Start * _shape.Channels);
                work(slice, start, _slices[slice].Count);
            }
        });

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private void SetNorms(int group)
    {
        for (var channel = 0; channel < _shape.Channels; channel++)
        {
            var statistic = (group * _shape.Statistics) + (_shape.JoinsChannels ? 0 : channel);
            var scale = _tensors.Scales.Start == null ? 1 : *_tensors.Scales.From(group, channel).Start;
            _norms.Means[channel] = _tensors.Means[statistic];
            _norms.Gains[channel] = scale * InvertDeviation(statistic);
            _norms.Shifts[channel] = _tensors.Shifts.Start == null ? 0 : *_tensors.Shifts.From(group, channel).Start;
        }
    }

    /// <summary>Writes the gradients of the scales and the shifts, and finds what x gets through its mean and its variance.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private void SetTerms(int group, NormGradients gradients)
    {
        var joined = Joined;
        var share = 1 / ((double)_shape.Pixels * joined);
        for (var statistic = 0; statistic < _shape.Statistics; statistic++)
        {
            double inverse = InvertDeviation((group * _shape.Statistics) + statistic);
            double offset = 0;
            double factor = 0;
            for (var channel = statistic * joined; channel < (statistic + 1) * joined; channel++)
            {
                double sum = 0;
                double products = 0;
                for (var slice = 0; slice < _slices.Length; slice++)
                {
                    sum += *_sums.From(slice, channel).Start;
                    products += *_sums.Pick(1).From(slice, channel).Start;
                }

                gradients.Shifts[(group * _shape.Channels) + channel] = (float)sum;
                gradients.Scales[(group * _shape.Channels) + channel] = (float)(products * inverse);
                offset -= _norms.Gains[channel] * sum * share;
                factor -= _norms.Gains[channel] * products * inverse * inverse * share;
            }

            for (var channel = statistic * joined; channel < (statistic + 1) * joined; channel++)
            {
                _terms.Pick(0).Start[channel] = (float)offset;
                _terms.Pick(1).Start[channel] = (float)factor;
            }
        }
    }

    private float InvertDeviation(int statistic) =>
        1 / MathF.Sqrt(_tensors.Variances[statistic] + (float)NormShape.Epsilon);
}
