using System.Security.Cryptography;
using DivCo.Training.Hardware;
using DivCo.Training.Torch;
using TorchSharp;
using static TorchSharp.torch;

namespace DivCo.Training.Gan;

/// <summary>
/// The CUDA graphs of one rank, one for each kind of step. The first step of a kind runs as usual, which creates everything that lasts from step to
/// step. The second one is captured, and the graph is tested before its first use. After any failure but a shortage of memory, the rank trains
/// without graphs. The other ranks never notice, because captures and tests don't communicate.
/// </summary>
/// <param name="step">Launches all updates of the step that the task has begun.</param>
/// <param name="steps">Number of steps of the trial.</param>
/// <param name="tested">Called with null if a graph has passed its test. Otherwise called with the reason why there are no graphs from now on.</param>
internal sealed class StepGraphs(TrainingState state, Action<StepHooks> step, int steps, Action<string?> tested)
    : IDisposable
{
    private const int PieceLength = 1 << 20;

    /// <summary>In a test, every number that the other ranks would send has this value. It keeps all losses and gradients finite.</summary>
    private static readonly Scalar _standIn = (1.0 / 64).ToScalar();

    private readonly HashSet<int> _seen = [];
    private readonly Dictionary<int, StepGraph> _graphs = [];
    private readonly int _pool = CudaGraph.CreatePool();
    private bool _hasFailed;

    private IEnumerable<Tensor> Buffers =>
        state.Weights.Concat(state.Moments).Select(group => group.Tensors.Buffer).Concat(state.Counters);

    /// <summary>Returns the graph for the state's next step. Call it before the task begins this step.</summary>
    /// <returns>Null if the step must run without a graph.</returns>
    public StepGraph? Find()
    {
        var kind = state.Task.KindOf(state.Step);
        if (_hasFailed || _seen.Add(kind) || _graphs.ContainsKey(kind))
        {
            return _graphs.GetValueOrDefault(kind);
        }

        // Test with the trial's last step of this kind. That also finds a number that changes only late, such as a learning rate that starts to fall.
        var last = steps - 1;
        while (state.Task.KindOf(last) != kind)
        {
            last--;
        }

        if (last == state.Step)
        {
            return null;
        }

        var failure = CaptureAndTest(kind, last);
        if (failure is not null)
        {
            _hasFailed = true;
            Dispose();
            state.Task.Inputs.Forget();
        }

        state.Task.Device.ReleaseMemory();
        tested(failure);
        return _graphs.GetValueOrDefault(kind);
    }

    public void Dispose()
    {
        foreach (var graph in _graphs.Values)
        {
            graph.Dispose();
        }

        _graphs.Clear();
    }

    /// <summary>
    /// Captures the next step. Then runs a later step twice from the current state, as a replay and as usual, and compares the bits. The usual step
    /// also proves that the graphs leave enough memory for other work. Afterwards, the state is as before.
    /// </summary>
    /// <returns>The reason why the graph can't be used. Null if it can.</returns>
    private string? CaptureAndTest(int kind, int later)
    {
        using var scope = NewDisposeScope();
        (Tensor Live, Tensor Saved)[] backup = [];
        try
        {
            // If memory runs out, only a new process can continue.
            if (state.Task.Device.Gpu!.UsedMemoryShare is > 0.5 and var used)
            {
                return $"they need as much memory as the training itself, but {used * 100:0} % of the GPU's memory is in use";
            }

            backup = [.. Buffers.Select(buffer => (buffer, buffer.clone()))];
            Begin(state.Step);
            var graph = _graphs[kind] = new StepGraph(state.Task.Device, _pool, step);
            var replayed = Rehearse(later, graph.Replay);
            Restore();
            return replayed == Rehearse(later, step)
                ? null
                : $"a graph of step {state.Step + 1} gave other bits for step {later + 1} than an ordinary step";
        }
#pragma warning disable CA1031 // If the error has nothing to do with graphs, the next ordinary step meets it again.
        catch (Exception e)
#pragma warning restore CA1031
        {
            return TorchError.FindShortage(e) ?? TorchError.Describe(e);
        }
        finally
        {
            // An error here must end the run, because the state would be wrong.
            state.Task.Begin(state.Step);
            Restore();
        }

        void Restore() => Array.ForEach(backup, buffer => buffer.Live.copy_(buffer.Saved));
    }

    /// <summary>Runs a step without the other ranks, and without counting its updates.</summary>
    /// <returns>The hash of everything that leaves the step: what it would send to other ranks, its losses, and the new state.</returns>
    private string Rehearse(int number, Action<StepHooks> run)
    {
        using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        var buffer = new byte[PieceLength * sizeof(double)];
        Begin(number);
        run(new StepHooks(PretendExchange, numbers => Append([numbers.Values])));
        Append(Buffers);
        return Convert.ToHexString(hash.GetHashAndReset());

        void PretendExchange(Exchange exchange)
        {
            Append(exchange.Sent);
            Array.ForEach(exchange.Received, tensor => tensor.fill_(_standIn));
        }

        void Append(IEnumerable<Tensor> tensors)
        {
            using var scope = NewDisposeScope();
            foreach (var flat in tensors.Select(tensor => tensor.flatten()))
            {
                for (var start = 0L; start < flat.NumberOfElements; start += PieceLength)
                {
                    var piece = flat.narrow(0, start, Math.Min(PieceLength, flat.NumberOfElements - start));
                    var bytes = buffer.AsSpan(0, (int)(piece.NumberOfElements * piece.ElementSize));
                    ComputeDevice.Read(piece, bytes);
                    hash.AppendData(bytes);
                }
            }
        }
    }

    private void Begin(int number)
    {
        state.Task.Begin(number);
        state.Task.Inputs.CopyToDevice();
    }
}
