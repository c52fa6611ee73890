using System.Security.Cryptography;
using System.Text.Json;
using DivCo.Children;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Loops;

/// <summary>Asks children about the inputs of a step: for the record of a call, and so that all trials of a sweep get the same ones.</summary>
public static class PythonStepInputs
{
    /// <summary>Observes the step of a replica that hasn't trained yet.</summary>
    /// <exception cref="ChildException">The child has failed.</exception>
    public static StepObservations Observe(PythonReplica replica)
    {
        var observed = Observe(replica.Python, replica.Config, replica.Inputs);
        if (!replica.Config.Step!.IsExact)
        {
            return observed;
        }

        var proof = new Observation(ObservationKind.Proof, "the result of the first step", Hash(replica.FirstProof));
        return observed with { Items = [.. observed.Items, proof], HardwareClass = replica.HardwareClass };
    }

    /// <summary>Observes a step in a new child that rehearses nothing.</summary>
    /// <inheritdoc cref="PythonStep.Open(TrainingConfig, ChildHost, CancellationToken)" path="/exception"/>
    public static UnrehearsedStep Observe(TrainingConfig config, ChildHost host, CancellationToken cancel)
    {
        using var step = PythonStep.Open(config, host, cancel);
        return new(
            Observe(step, config, ListOfTrial(step, withWeights: false)),
            PythonStepLoader.Describe(config.Spec, step.Definition.Rows),
            step.Definition.Validates
        );
    }

    /// <summary>Returns the batch size of a trial's DataLoader, from a new child. Null if it has none.</summary>
    /// <inheritdoc cref="PythonStep.Open(TrainingConfig, ChildHost, CancellationToken)" path="/exception"/>
    public static int? ObserveBatchSize(TrainingConfig config, ChildHost host, CancellationToken cancel)
    {
        using var step = PythonStep.Open(config, host, cancel);
        return step.Definition.Rows?.Loader?.BatchSize;
    }

    /// <summary>Returns the files and variables that any trial of a sweep has read, and that differ now. Runs none of the user's code.</summary>
    /// <exception cref="ChildException">The child has failed, or the sweep's record is damaged.</exception>
    public static IReadOnlyList<Observation> ListChanged(SweepFolder sweep, string bundleFile, CancellationToken cancel)
    {
        var known = SweepReads.Read(sweep);
        if (known.Reads.Count == 0)
        {
            return [];
        }

        using var child = PythonChild.Start(new ChildHost(HardwareClass: "") { Kill = cancel }, cancel);
        using var stored = StoredFile.OpenRead(bundleFile);
        using var bundle = SharedFile.CopyFrom(stored, stored.Length);
        child.Call(known.CreateRequest(Trust.User, sweep.Root));
        var digests = child.Call(new SetupRole.ReadAgain(bundle.Handle));
        return
        [
            .. known
                .Reads.Zip(digests)
                .Where(pair => HasChanged(pair.First, pair.Second))
                .Select(pair => pair.First.ToObservation()),
        ];

        // A file that's gone may have moved, and a new one may never be read. A trial that needs either still names it.
        static bool HasChanged(StepRead read, string now) =>
            read.DiffersFrom(now)
            && (read.Kind == ReadKind.Variable || (read.Digest != StepRead.Absent && now != StepRead.Absent));
    }

    /// <summary>Lists the files, variables and states that a sweep has stored, and the folder that would stand in for its project.</summary>
    /// <exception cref="ChildException">The sweep's record is damaged.</exception>
    public static IEnumerable<CodeInput> ListStored(SweepFolder sweep)
    {
        var parents = sweep.ListTrials().Select(trial => sweep.GetTrial(trial).Checkpoints).Append(sweep.Sources);
        var checkpoints = parents.Where(Directory.Exists).SelectMany(Directory.GetDirectories);
        var states = checkpoints.Select(PythonCheckpoint.FindState).OfType<CodeInput>();
        return SweepReads.ListStored(SweepReads.Read(sweep).Reads).Concat(states).Append(CodeInput.WorkingFolder);
    }

    /// <summary>Adds the inputs of a trial that hasn't trained yet to those of its sweep.</summary>
    /// <param name="start">The time at which the sweep was started or continued.</param>
    /// <exception cref="ChildException">They aren't those of the sweep's start.</exception>
    /// <exception cref="IOException">They can't be saved.</exception>
    public static void Share(
        PythonReplica replica,
        int trial,
        SweepClaim? claim,
        DateTimeOffset start,
        DateTimeOffset now
    )
    {
        var step = replica.Config.Step!;
        var reads = replica.Python.ListReads();
        step.Trust.Add(SweepReads.ListStored(reads));
        Refuse(SweepReads.Update(step.Sweep!, claim, known => known.Add(reads, start, now)).FindRefusal(reads));
        if (step.IsExact)
        {
            var rows = Hash(replica.Python.Definition.Rows);
            var weights = replica.Inputs.Single(input => input.Kind == ObservationKind.State);
            var result = new StepConstruction(HashCauses(replica), trial, weights.Value, rows);
            Refuse(SweepReads.Update(step.Sweep!, claim, known => known.Add(result)).FindRefusal(result));
        }

        static void Refuse(string? refusal)
        {
            if (refusal is not null)
            {
                throw ChildException.Missing(refusal);
            }
        }
    }

    /// <summary>Adds the files that a trial has opened during its training to those of its sweep, so that a later call compares them.</summary>
    /// <exception cref="ChildException">The child has failed, or the sweep's record is damaged.</exception>
    /// <exception cref="IOException">They can't be saved.</exception>
    public static void ShareLate(IReadOnlyList<StepRead> reads, SweepFolder sweep, SweepClaim? claim) =>
        SweepReads.Update(sweep, claim, known => known.Add(reads, DateTimeOffset.MaxValue, DateTimeOffset.MaxValue));

    /// <summary>Returns the facts that depend on a trial's arguments: the files and variables that it has read, and its initial weights.</summary>
    internal static List<Observation> ListOfTrial(PythonStep step, bool withWeights)
    {
        var reads = step.ListReads().Where(read => read.Kind != ReadKind.Declared).OrderBy(read => read.Digest);
        var inputs = reads.Select(read => read.ToObservation()).Distinct().ToList();
        if (withWeights)
        {
            var checksum = step.Child.Call(new SetupRole.ChecksumTensors());
            inputs.Add(new(ObservationKind.State, "the initial weights", Hash(checksum)));
        }

        return inputs;
    }

    /// <summary>Describes an untrained step. Null unless its setup has seeded PyTorch itself.</summary>
    internal static SeededStart? DescribeStart(PythonStep step)
    {
        if (step.Definition.OwnSeed is not { } seed)
        {
            return null;
        }

        var weights = step.Child.Call(new SetupRole.ChecksumTensors());
        return new(Hash($"{weights} {seed.Generator}"), ChildFinding.Clean(seed.Place));
    }

    private static StepObservations Observe(PythonStep step, TrainingConfig config, IEnumerable<Observation> inputs)
    {
        // A cluster will store these files, and they must still be trusted when its results come back.
        config.Step!.Trust.Add(SweepReads.ListStored(step.ListReads()));
        var observed = step.Child.Call(new SetupRole.Observe());
        try
        {
            var observations = new StepObservations(
                [.. CodeBundle.Read(config.Step!.File).Observations, .. observed.Items, .. inputs],
                SampledRows: observed.SampledRows,
                Rows: step.Definition.Rows?.Count ?? 0,
                HasDeclaredData: observed.HasDeclaredData
            )
            {
                Libraries = step.Definition.Libraries,
                Parts = observed.Parts,
            };
            return StepObservations.Parse(observations.Encode());
        }
        catch (InvalidDataException e)
        {
            throw step.Child.Reject(e.Message);
        }
    }

    private static string HashCauses(PythonReplica replica)
    {
        var config = replica.Config;
        object[] causes =
        [
            config.Spec.Module,
            config.Step!.Arguments.Select(argument => $"{argument}").Order(StringComparer.Ordinal),
            config.Seed,
            config.Precision,
            config.BatchSize,
            config.DataShards,
            replica.HardwareClass,
            replica.Versions,
            CheckpointManifest.CurrentBuild,
        ];
        return Hash(causes);
    }

    private static string Hash(object? value) =>
        Convert.ToHexStringLower(SHA256.HashData(JsonSerializer.SerializeToUtf8Bytes(value, ChildRequest.Json)));
}
