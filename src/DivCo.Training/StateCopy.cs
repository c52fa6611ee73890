using DivCo.Training.Checkpoints;
using DivCo.Training.Torch;

namespace DivCo.Training;

/// <summary>
/// A copy of the training state, made between two steps. The training waits only until the state is copied on the device. Then any thread can
/// transfer the copy to the host while the training continues. Later copies reuse the same memory.
/// </summary>
internal sealed class StateCopy : IDisposable
{
    private readonly Group[] _weights;
    private readonly Group[] _moments;
    private readonly GpuDownload? _download;

    public StateCopy(TrainingState state)
    {
        _weights =
        [
            .. state.Weights.Select(weights => new Group(
                new FlatTensors(weights.Tensors.Layout, weights.Tensors.Device),
                weights.Suffix
            )),
        ];
        _moments =
        [
            .. state.Moments.Select(moment => new Group(
                new FlatTensors(moment.Tensors.Layout, moment.Tensors.Device),
                moment.Suffix
            )),
        ];
        _download = _weights[0].Tensors.Device.OpenDownload();
    }

    /// <summary>Number of completed steps in the copied state.</summary>
    public int Step { get; private set; }

    /// <summary>Copies the current state of the trial for which this object was created.</summary>
    /// <exception cref="InvalidOperationException">The state is in the middle of a step.</exception>
    public void CopyFrom(TrainingState state)
    {
        if (state.Next != 0)
        {
            throw new InvalidOperationException(
                $"can't copy the state at update {state.Updates}, in the middle of a step; copy it between steps."
            );
        }

        Step = state.Step;
        foreach (
            var (group, tensors) in _weights
                .Zip(state.Weights.Select(weights => weights.Tensors))
                .Concat(_moments.Zip(state.Moments.Select(moment => moment.Tensors)))
        )
        {
            group.Tensors.CopyFrom(tensors);
        }

        _download?.Mark();
    }

    /// <summary>Returns the copy in the form of a checkpoint, in host memory that the next call overwrites.</summary>
    public TrainingSnapshot ToSnapshot() =>
        new(
            Step,
            [.. _weights.SelectMany(group => group.Read(_download))],
            [.. _moments.SelectMany(group => group.Read(_download))]
        );

    public void Dispose()
    {
        _download?.Dispose();
        foreach (var group in _weights.Concat(_moments))
        {
            group.Tensors.Dispose();
        }
    }

    private sealed record Group(FlatTensors Tensors, string Suffix)
    {
        private float[]? _values;

        public IEnumerable<TensorRecord> Read(GpuDownload? download)
        {
            var (layout, values) = (
                Tensors.Layout,
                _values ??= GC.AllocateUninitializedArray<float>(Tensors.Layout.Length)
            );
            if (download is null)
            {
                Tensors.Read(0, values);
            }
            else
            {
                download.Read(Tensors.Buffer, values);
            }

            return layout.Tensors.Select(
                (tensor, i) =>
                    new TensorRecord(
                        tensor.Name + Suffix,
                        tensor.Shape,
                        values.AsMemory(layout.Offsets[i], tensor.Length)
                    )
            );
        }
    }
}
