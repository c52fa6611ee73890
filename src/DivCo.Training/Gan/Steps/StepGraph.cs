using DivCo.Training.Torch;

namespace DivCo.Training.Gan;

/// <summary>A step as CUDA graphs: one from each exchange to the next. A rank that is alone has one graph for the whole step.</summary>
internal sealed class StepGraph : IDisposable
{
    /// <summary>
    /// The host stays between this many replays ahead of the GPU and twice as many. A replay takes so little of the driver's queue that the host could
    /// otherwise pin the inputs of a hundred steps, and a halt would have to wait for all of them.
    /// </summary>
    private const int Lead = 4;

    private readonly List<Action<StepHooks>> _parts = [];
    private readonly List<IDisposable> _owned = [];
    private readonly CudaContext _gpu;
    private int _replays;

    /// <summary>Captures a step. Neither its kernels nor its exchanges run, so the other ranks don't take part.</summary>
    /// <param name="pool">The pool of <see cref="CudaGraph"/>.</param>
    public StepGraph(ComputeDevice device, int pool, Action<StepHooks> step)
    {
        _gpu = device.Gpu!;
        CudaGraph open;
        try
        {
            Begin();
            step(new StepHooks(Interrupt, numbers => _parts.Add(hooks => hooks.Applied(numbers))));
            open.End();
        }
        catch
        {
            Dispose();
            throw;
        }

        void Begin()
        {
            var graph = open = new CudaGraph(device, pool);
            _owned.Add(graph);
            _parts.Add(_ => graph.Launch());
        }

        void Interrupt(Exchange exchange)
        {
            open.End();
            _owned.AddRange(exchange.Sent.Concat(exchange.Received).Select(tensor => tensor.DetachFromDisposeScope()));
            _parts.Add(hooks => hooks.Exchange(exchange));
            Begin();
        }
    }

    /// <summary>Repeats the step with the inputs that are on the device now. Calls the hooks in the same order as the step itself.</summary>
    public void Replay(StepHooks hooks)
    {
        if (++_replays % Lead == 0)
        {
            _gpu.Call("cuEventSynchronize", _gpu.Event("replayed"));
            _gpu.Record("replayed", CudaContext.DefaultStream);
        }

        _parts.ForEach(part => part(hooks));
    }

    public void Dispose() => _owned.ForEach(owned => owned.Dispose());
}
