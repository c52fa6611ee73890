using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Training.Hardware;
using DivCo.Training.Loop;
using DivCo.Training.Torch;
using TorchSharp;

namespace DivCo.Training.Gan;

/// <summary>
/// Runs the steps of a built-in task on one rank. Each update is computed from the shards of all ranks, and then applied to the state. A GPU can replay a step as CUDA
/// graphs instead, with the same bits.
/// </summary>
internal sealed class StepRunner(
    TrainingState state,
    Communicator communicator,
    ActivationMemory memory,
    bool copiesDirectly = true
) : IStepRunner
{
    private readonly UpdateRunner _updates = new(state.Task, communicator, memory, copiesDirectly);
    private StepGraphs? _graphs;

    public TimeSpan DataWait => state.Task.Inputs.Waited;

    public TimeSpan HiddenExchange => _updates.HiddenExchange;

    private ComputeDevice Device => state.Task.Device;

    /// <summary>Lets later steps run as CUDA graphs, if the device is a GPU.</summary>
    /// <inheritdoc cref="StepGraphs" path="/param"/>
    public void UseGraphs(int steps, Action<string?> tested) =>
        _graphs = Device.Gpu is null ? null : new StepGraphs(state, LaunchStep, steps, tested);

    /// <inheritdoc/>
    /// <exception cref="MemoryShortageException">
    /// The GPU has run short of memory. The state is that after its last complete update, and nothing that was computed since has left this rank.
    /// </exception>
    public bool Run(Func<bool> stopRequested, CancellationToken abort)
    {
        using var threads = CpuThreads.Use(state.Task.Config.Threads);
        var wantsStop = false;
        bool? agreed = null;
        var hooks = new StepHooks(Communicate, Commit);
        Device.ThrowIfRunShort();
        var graph = state.Next == 0 ? _graphs?.Find() : null;
        Device.ComputeExactly(() => Begin(isReplayed: graph is not null));
        do
        {
            abort.ThrowIfCancellationRequested();
            wantsStop |= communicator.Rank == 0 && stopRequested();
            if (graph is null)
            {
                LaunchUpdate(state.Next, hooks);
            }
            else
            {
                graph.Replay(hooks);
            }
        } while (state.Next != 0);
        state.Task.Begin(state.Step); // frees the last step's activations before samples and metrics need memory
        return agreed ?? wantsStop;

        void Communicate(Exchange exchange)
        {
            // The ranks wait for each other here anyway. And if one is lost, the step isn't complete yet.
            if (state.Next == state.Task.Updates.Count - 1)
            {
                agreed ??= RankExchange.ShareStop(communicator, state.Updates, wantsStop);
            }

            exchange.Run(state.Updates);
        }
    }

    public void Dispose()
    {
        _graphs?.Dispose();
        _updates.Dispose();
        state.Task.Inputs.Forget(); // in the next run, this worker may have other shards
    }

    private void Begin(bool isReplayed)
    {
        state.Task.Begin(state.Step);
        state.Task.Inputs.CopyToDevice();

        // A graph has its kernels and its memory already, so no shortage can interrupt a replay.
        if (Device.Gpu is not null && !isReplayed && state.Next == 0)
        {
            state.BackUp();
        }
    }

    private void LaunchStep(StepHooks hooks)
    {
        for (var index = 0; index < state.Task.Updates.Count; index++)
        {
            LaunchUpdate(index, hooks);
        }
    }

    private void LaunchUpdate(int index, StepHooks hooks)
    {
        using var scope = torch.NewDisposeScope();
        var sum = Device.ComputeExactly(() => _updates.Run(state.Task.Updates[index], Send));
        hooks.Applied(state.Apply(index, sum));

        // Other ranks must never get what a GPU has computed after a shortage. Without it, they can't complete the update either.
        void Send(Exchange exchange)
        {
            Device.ThrowIfRunShort();
            hooks.Exchange(exchange);
        }
    }

    private void Commit(UpdateNumbers numbers)
    {
        var update = state.Updates;
        state.Commit(numbers);
        communicator.Kill?.TriggerAt(communicator.Device, update, KillPhase.AfterCommit);
    }
}
