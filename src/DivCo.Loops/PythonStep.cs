using System.Text.Json;
using DivCo.Children;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Google.Protobuf;
using Microsoft.Win32.SafeHandles;

namespace DivCo.Loops;

/// <summary>A user's step in a child process, as its code has set it up for a trial.</summary>
internal sealed class PythonStep : IDisposable
{
    private readonly SemaphoreSlim _next = new(1);
    private readonly SemaphoreSlim _user = new(1);
    private readonly ChildHost _host;
    private volatile Thread? _borrower;
    private IReadOnlyList<StepRead> _lateReads = [];

    /// <summary>The child's bundle, which has the weights of an instance. It stays open for other workers. Null for a <see cref="CheckedStep"/>.</summary>
    private SharedFile? _bundle;

    public PythonStep(ShardGroup group, ChildHost host, PythonStepDefinition definition)
    {
        _host = host;
        Group = group;
        Definition = definition;
    }

    /// <summary>The children. If several threads use the step, each must <see cref="Borrow"/> it first.</summary>
    public ShardGroup Group { get; }

    /// <summary>The first child, which answers all that needs no other shard.</summary>
    public PythonChild Child => Group.Children[0];

    public PythonStepDefinition Definition { get; }

    /// <summary>Null unless the step is known to carry unsaved state.</summary>
    public CarriedState? Carried { get; private set; }

    /// <summary>Starts a child, and runs the user's code there until the step exists.</summary>
    /// <exception cref="ChildException">The child can't start, or the user's code has failed.</exception>
    /// <exception cref="TrainingConfigException">The trial's settings don't fit the step.</exception>
    /// <exception cref="StoredFileException">The step's bundle is missing or damaged.</exception>
    public static PythonStep Open(TrainingConfig config, ChildHost host, CancellationToken cancel) =>
        StartAlone(config, seat => Open(config, host, seat, cancel));

    /// <summary>Runs something with shard 0 alone. If the user's code needs the real results of its collectives, runs it with all shards on this device.</summary>
    public static T StartAlone<T>(TrainingConfig config, Func<ShardSeat?, T> start)
    {
        try
        {
            return start(null);
        }
        catch (ChildException alone) when (alone.NeedsShards)
        {
            try
            {
                return start(new(config.DataShards, Communicator: null));
            }
            catch (ChildException e) when (e.Fault == ChildFault.OutOfMemory)
            {
                throw new ChildException(
                    alone.Fault,
                    $"shard 0, checked alone with copies of itself for the others: {alone.Message}",
                    e
                );
            }
        }
    }

    /// <inheritdoc cref="Open(TrainingConfig, ChildHost, CancellationToken)"/>
    /// <remarks>With a seat, each of its shards gets a child, and all ranks must make this call.</remarks>
    public static PythonStep Open(TrainingConfig config, ChildHost host, ShardSeat? seat, CancellationToken cancel)
    {
        var copies = host.Copies ?? new();
        using var turn = copies.BeginConstruction(cancel);
        seat?.Communicator?.ReportProgress(); // those that have had their turn are waiting at a collective
        var group = seat is null ? new ShardGroup(PythonChild.Start(host, cancel)) : new ShardGroup(seat, host, cancel);
        SharedFile? bundle = null;
        try
        {
            using var onCancel = cancel.Register(group.Kill);
            using var stored = StoredFile.OpenRead(config.Step!.File);
            bundle = copies.Get(config.Step.File, () => SharedFile.CopyFrom(stored, stored.Length), _ => { }, cancel);
            var known = SweepReads.Read(config.Step.Sweep);
            group.CallEach(known.CreateRequest(config.Step.Trust, config.Step.Sweep?.Root ?? host.Results));
            group.CallEach(Ledgers.CreateRequest(config, host));
            group.Join();
            var request = CreateRequest(config, bundle.Handle, host.Device, host.DataloaderWorkers);
            var definitions = group.CallAll(_ => request, beforeCollective: turn.Dispose);
            var definition = definitions[0] with { ChoosesGpuByRank = definitions[^1].ChoosesGpuByRank };
            var fit = new PythonStepFit(definition);
            fit.Check();
            fit.CheckShards(definitions);
            if (known.FindRefusal([.. group.Children.SelectMany(ListReads)]) is { } refusal)
            {
                throw ChildException.Missing(refusal);
            }

            _ = PythonStepLoader.Complete(config, definition.Rows); // refuses epochs that the data don't have
            return new(group, host, definition) { _bundle = bundle };
        }
        catch
        {
            group.Dispose();
            bundle?.Dispose();
            cancel.ThrowIfCancellationRequested();
            throw;
        }
    }

    /// <summary>Sends <see cref="TrainingRole.CountSteps"/>, if the host has a trial's folder and can write to it.</summary>
    public void CountSteps(TrainingConfig config)
    {
        if (_host.Trial is not { } trial)
        {
            return;
        }

        using var counts = _host.OpenTrialFile(trial.FindStepCounts());
        using var ledger = _host.OpenTrialFile(Ledgers.Locate(trial, config));
        if (counts is not null && ledger is not null)
        {
            Group.CallEach(new TrainingRole.CountSteps(counts, ledger, Path.GetFullPath(trial.Root)));
        }
    }

    /// <inheritdoc cref="SetupRole.ListReads"/>
    public IReadOnlyList<StepRead> ListReads() => ListReads(Child);

    /// <summary>Reports the files that the training has opened, unless they are those of the last call.</summary>
    public void ReportLateReads(CancellationToken cancel)
    {
        using var loan = Borrow(cancel);
        var reads = Child.Call(new SetupRole.ListLateReads());
        if (!SweepReads.AreValid(reads) || reads.Any(read => read is not { Kind: ReadKind.DataFile, Text: null }))
        {
            throw Child.Reject("it lists impossible files");
        }

        if (!reads.SequenceEqual(_lateReads))
        {
            _lateReads = reads;
            _host.FoundReads(reads);
        }
    }

    /// <summary>Returns the message that creates a trial's step.</summary>
    public static SetupRole.Open CreateRequest(
        TrainingConfig config,
        SafeFileHandle bundle,
        ChildDevice device,
        int? workers
    )
    {
        var arguments = config.Step!.Arguments.ToDictionary(
            argument => argument.Key,
            argument => JsonElement.Parse(JsonFormatter.Default.Format(argument.Value))
        );
        return new(
            bundle,
            arguments,
            config.Seed,
            config.Spec.HasEpochs ? null : config.Steps,
            config.Spec.HasEpochs ? config.Spec.Epochs : null,
            config.DataShards,
            config.ShardRows,
            config.Threads,
            config.Precision,
            config.Step.IsExact,
            device,
            ReadsData: true,
            workers,
            config.Spec.Loader is { HasExamples: true, HasBatchSize: true } planned ? !planned.Distributed : null,
            config.CudnnWorkspaceMib,
            config.Step.Rules
        );
    }

    /// <summary>Keeps what the child or a checkpoint says about unsaved state, and reports it if it's new.</summary>
    public void Note(CarriedState? carried)
    {
        if (carried?.Clean() is { } found && found.Warning != Carried?.Warning)
        {
            Carried = found;
            _host.FoundCarriedState(found.Warning);
        }
    }

    /// <summary>Waits until no other thread uses the child, and reserves it until the result is disposed. Waiting threads take turns.</summary>
    /// <remarks>A thread that has borrowed the child may borrow it again.</remarks>
    public IDisposable Borrow(CancellationToken cancel)
    {
        if (_borrower == Thread.CurrentThread)
        {
            return new Loan(lender: null);
        }

        _next.Wait(cancel);
        try
        {
            _user.Wait(cancel);
            _borrower = Thread.CurrentThread;
            return new Loan(this);
        }
        finally
        {
            _next.Release();
        }
    }

    public void Dispose()
    {
        Group.Dispose();
        _bundle?.Dispose();
        _next.Dispose();
        _user.Dispose();
    }

    private static IReadOnlyList<StepRead> ListReads(PythonChild child)
    {
        var reads = child.Call(new SetupRole.ListReads());
        return SweepReads.AreValid(reads) ? reads : throw child.Reject("it lists impossible files");
    }

    private void TakeBack()
    {
        _borrower = null;
        _user.Release();
    }

    /// <param name="lender">Null if an outer loan gives the child back.</param>
    private sealed class Loan(PythonStep? lender) : IDisposable
    {
        public void Dispose() => lender?.TakeBack();
    }
}
