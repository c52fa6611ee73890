using System.Runtime.InteropServices;
using System.Text.Json;
using DivCo.Cluster.Options;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Evaluation;
using DivCo.Training.Rules;
using DivCo.Training.Tasks.ClassConditional;
using DivCo.Training.Tasks.OwnStep;
using DivCo.Training.Torch;
using Google.Protobuf;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Commands;

/// <summary>
/// Checks whether the exported networks of a sweep fit its trials, and run with their settings. Like <see cref="NetworkTest"/>, it uses a child process.
/// </summary>
internal static class NetworkComparison
{
    /// <summary>The command of divco that the child process runs. It reads the sweep from standard input, and calls <see cref="RunHere"/>.</summary>
    public const string Command = "compare-networks";

    /// <summary>The fields that determine the shapes of the networks' inputs.</summary>
    private static readonly string[] _deciding =
    [
        "batch_size",
        "contrast_every",
        "dataset.name",
        "dataset.path",
        "evaluation.features",
        "evaluation.perceptual",
        "metrics.NAME.file",
        "model.channels",
        "model.discriminator",
        "model.encoder",
        "model.generator",
        "model.image_size",
        "model.input_channels",
        "model.latent_dim",
        "negatives",
        "shards.data",
        StepFields.Path,
    ];

    /// <summary>The fields that determine how networks run. A network may fail only with a combination of them.</summary>
    private static readonly string[] _combined = ["precision", "r1", "adversarial"];

    /// <summary>Compares the networks in a child process. They must have passed <see cref="NetworkTest"/>.</summary>
    /// <param name="sweep">A complete spec that names networks by their paths.</param>
    /// <param name="unusable">Networks that must not run.</param>
    /// <param name="devices">The networks run on the first of these devices.</param>
    /// <returns>The problems found, and the reason why the child process failed. The reason is null if it didn't.</returns>
    public static async Task<(IReadOnlyList<NetworkFinding> Found, string? Failure)> RunAsync(
        SweepSpec sweep,
        IEnumerable<string> unusable,
        DeviceChoice devices,
        string? dataRoot,
        CancellationToken cancel
    )
    {
        var end = await ChildProcess.RunAsync(
            [Command, "--devices", $"{devices}", "--", .. unusable],
            sweep.ToByteArray(),
            dataRoot,
            cancel
        );
        // libtorch may print other lines.
        var found =
            from line in Lines(end.Output)
            where line.StartsWith('{')
            select JsonSerializer.Deserialize<NetworkFinding>(line);
        return end.ExitCode == 0
            ? ([.. found.OrderByDescending(one => one.IsError)], null)
            : ([], end.DescribeFailure());
    }

    /// <summary>Compares the networks in this process. Returns a line of JSON for each problem.</summary>
    public static IEnumerable<string> RunHere(SweepSpec sweep, HashSet<string> unusable, DeviceChoice devices)
    {
        var trials = SelectTrials(sweep).ToList();
        var (slots, unused, error) = DeviceSlot.FindOnThisMachine(devices);
        var gpu = slots.Count > 0 ? slots[0].Gpu : null;
        List<NetworkFinding> found;
        try
        {
            found = CompareOn(gpu?.Open() ?? ComputeDevice.Cpu);
        }
        catch (Exception e)
            when (gpu is not null && e is TorchUnusableException or ExternalException or MemoryShortageException)
        {
            // A training may be using the GPU's memory. That says nothing about the networks.
            (found, error) = (CompareOn(ComputeDevice.Cpu), TorchError.Describe(e));
        }

        if (gpu is null && devices.DependsOnGpus && trials.Exists(trial => trial.Precision == "bf16"))
        {
            error ??=
                $"{unused ?? "this machine has none"}; GPUs choose other types in bf16; if GPUs will train them, run divco validate there";
        }

        return found
            .Concat(CompareGoals(sweep, trials, unusable))
            .Concat(error is null ? [] : [new("trial.model", $"the networks were not tried on a GPU: {error}", false)])
            .Select(one =>
                JsonSerializer.Serialize(one with { Message = one.Message.ReplaceLineEndings(" ").TrimEnd('.') })
            )
            .Distinct();

        List<NetworkFinding> CompareOn(ComputeDevice device) =>
            [
                .. trials.SelectMany(trial =>
                    Compare(trial, unusable, device).Concat(CompareEvaluation(trial, unusable, device))
                ),
            ];
    }

    /// <summary>
    /// Returns a few trials that together reveal every network that doesn't fit. The first trial has the first value of every searched field.
    /// Each further trial has another value of one field that determines shapes. Each comes with every precision and adversarial loss, with and without R1, if the search
    /// draws these.
    /// </summary>
    internal static IEnumerable<TrialSpec> SelectTrials(SweepSpec sweep)
    {
        var first = sweep.Parameters.ToDictionary(drawn => drawn.Key, drawn => Values(drawn.Value)[0]);
        var choices = ParameterPath
            .In(sweep)
            .Where(path => sweep.Parameters.ContainsKey(path) && _deciding.Contains(ParameterPath.Declared(path)))
            .SelectMany(field => Values(sweep.Parameters[field]).Skip(1), (field, value) => With(first, field, value))
            .Prepend(first);
        foreach (var field in _combined.Where(sweep.Parameters.ContainsKey))
        {
            var values = Values(sweep.Parameters[field])
                .DistinctBy(value => (value.StringValue, value.NumberValue > 0));
            choices = choices.SelectMany(_ => values, (choice, value) => With(choice, field, value));
        }

        return choices.Select(choice => SweepDefaults.Resolve(sweep, choice));

        static Dictionary<string, Value> With(Dictionary<string, Value> choice, string field, Value value) =>
            new(choice) { [field] = value };
    }

    private static Value[] Values(ParameterSpec drawn) =>
        drawn.Values.Count > 0 ? [.. drawn.Values] : [Value.ForNumber(drawn.Min), Value.ForNumber(drawn.Max)];

    /// <param name="unusable">
    /// Networks that must not run: those that failed their test, and those that the sweep names by a hash. Networks with a hash are already on a server,
    /// which checks them itself.
    /// </param>
    private static IEnumerable<NetworkFinding> Compare(TrialSpec trial, HashSet<string> unusable, ComputeDevice device)
    {
        try
        {
            var dataRoot = Environment.GetEnvironmentVariable(DatasetCatalog.DataRootVariable);
            var config = TrainingConfig.Parse(trial, path => path);
            if (config.Step is { } step)
            {
                if (unusable.Contains(step.File))
                {
                    return [];
                }

                StepCheck.Run(config, dataRoot, device);
                return StepCheck.CheckHeldOut(config, dataRoot) is { } warning
                    ? [CreateFinding(warning, isError: false)]
                    : [];
            }

            return
            [
                .. TrialNetworkCheck
                    .Run(config, dataRoot, device, unusable)
                    .Select(remark => CreateFinding(remark, isError: false)),
            ];
        }
        catch (TrainingConfigException e)
        {
            return [.. Lines(e.Message).Select(line => CreateFinding(line, isError: true))];
        }
        catch (DatasetException e)
        {
            return [new NetworkFinding("trial.model", $"networks were not compared with the data: {e.Message}", false)];
        }
    }

    private static IEnumerable<NetworkFinding> CompareGoals(
        SweepSpec sweep,
        List<TrialSpec> trials,
        HashSet<string> unusable
    ) =>
        from file in trials.Where(trial => trial.HasStep).Select(trial => trial.Step).Except(unusable)
        where StepCheck.IsStep(file)
        from error in StepCheck.CheckGoals(sweep, file)
        select new NetworkFinding(error.Field, error.Description, true);

    private static IEnumerable<NetworkFinding> CompareEvaluation(
        TrialSpec trial,
        HashSet<string> unusable,
        ComputeDevice device
    ) =>
        TrialEvaluation
            .CheckNetworks(trial, unusable, device)
            .Select(error => new NetworkFinding(error.Field, error.Description, true));

    private static string[] Lines(string text) =>
        text.Split('\n', StringSplitOptions.RemoveEmptyEntries | StringSplitOptions.TrimEntries);

    private static NetworkFinding CreateFinding(string message, bool isError)
    {
        var end = message.IndexOf(": ", StringComparison.Ordinal);
        return new NetworkFinding(message[..end], message[(end + 2)..], isError);
    }
}

/// <summary>A problem with a network of a sweep.</summary>
/// <param name="Field">The field that names the network's file.</param>
/// <param name="IsError">True if the sweep can't be trained.</param>
internal sealed record NetworkFinding(string Field, string Message, bool IsError);
