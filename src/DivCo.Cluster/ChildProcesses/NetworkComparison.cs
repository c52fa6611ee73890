using System.Runtime.InteropServices;
using DivCo.Cluster.Hardware;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Evaluation;
using DivCo.Training.Rules;
using DivCo.Training.Tasks.Alternating;
using DivCo.Training.Torch;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.ChildProcesses;

/// <summary>The check whether the exported networks of a sweep fit its trials, and run with their settings. <see cref="NetworkInspection"/> runs it.</summary>
/// <param name="Sweep">A complete spec.</param>
/// <param name="Gpu">The GPU on which the networks run. Null for the CPU.</param>
/// <param name="DataRoot">The folder of data sets. Null if there is none.</param>
internal sealed record NetworkComparison(SweepSpec Sweep, Gpu? Gpu, string? DataRoot)
{
    /// <summary>A GPU counts as hung if its first small computation takes this long.</summary>
    private static readonly TimeSpan _gpuTimeout = TimeSpan.FromMinutes(2);

    /// <summary>The starts of the fields that the result doesn't depend on. The data counts by its content, not by its path.</summary>
    private static readonly string[] _irrelevant =
    [
        "checkpoint.",
        "dataset.path=",
        "evaluation.every=",
        "evaluation.samples=",
        "optimizer.lr=",
        "origin=",
        "report_every=",
        "seed=",
        "start_from=",
        "steps=",
    ];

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

    /// <summary>Networks that must not run: those that have failed their tests, and those that only a server has.</summary>
    public IReadOnlyList<string> Unusable { get; init; } = [];

    /// <summary>Returns the path of a network that the sweep names.</summary>
    public Func<string, string> Locate { get; init; } = path => path;

    private IEnumerable<string> Networks => NetworkFields.ValuesIn(Sweep).Select(network => network.Value).Distinct();

    /// <summary>Returns a copy of the sweep that names its networks by their paths.</summary>
    public SweepSpec LocateFiles() => NetworkFields.ReplaceValues(Sweep, Locate);

    /// <summary>Replaces the names of stored files, which are hashes, with the names that the user knows.</summary>
    public NetworkFinding RestoreNames(NetworkFinding finding) =>
        finding with
        {
            Message = Networks
                .Where(NetworkFields.IsUpload)
                .Aggregate(finding.Message, (text, network) =>
                    text.Replace(
                        Path.GetFileName(Locate(network)),
                        UploadName.Split(network).Name,
                        StringComparison.Ordinal
                    )
                ),
        };

    /// <summary>
    /// Describes the inputs of the comparison by their content, so that a client and the server that gets its files have the same key. Null if an
    /// input can't be read.
    /// </summary>
    public string? CreateKey()
    {
        var hashes = Networks.ToDictionary(network => network, network => CheckCache.HashFile(Locate(network)));
        if (hashes.ContainsValue(null))
        {
            return null;
        }

        // Warnings contain the names of the files.
        var hashed = NetworkFields.ReplaceValues(Sweep, network =>
            UploadName.Join(Path.GetFileName(UploadName.Split(network).Name), hashes[network]!)
        );
        try
        {
            var trials = string.Join('\n', SelectTrials(hashed).Select(Describe));
            return $"comparison on {Gpu?.Hardware ?? "the CPU"}\n{trials}";
        }
        catch (Exception e) when (e is DatasetException or TrainingConfigException or IOException)
        {
            return null;
        }
    }

    /// <summary>Finds the GPU for <see cref="RunHere"/>, which must happen before libtorch is loaded. Null for the CPU.</summary>
    /// <exception cref="TorchUnusableException">The GPU is gone.</exception>
    public static Gpu? FindGpu(int? number)
    {
        if (number is null)
        {
            return null;
        }

        var (slots, _, error) = DeviceSlot.FindOnThisMachine(DeviceChoice.Cuda([number.Value]));
        return error is null ? slots[0].Gpu : throw new TorchUnusableException(error);
    }

    /// <summary>Compares the networks in this process. They must have passed their <see cref="NetworkTest"/>. Returns the problems, errors first.</summary>
    public static IReadOnlyList<NetworkFinding> RunHere(SweepSpec sweep, HashSet<string> unusable, Gpu? gpu)
    {
        var trials = SelectTrials(sweep).ToList();
        List<NetworkFinding> found;
        try
        {
            found = CompareOn(gpu is null ? ComputeDevice.Cpu : Open(gpu));
        }
        catch (Exception e)
            when (gpu is not null && e is TorchUnusableException or ExternalException or MemoryShortageException)
        {
            // A training may be using the GPU's memory. That says nothing about the networks.
            found = [.. CompareOn(ComputeDevice.Cpu), NetworkFinding.NotTriedOnGpu(TorchError.Describe(e))];
        }

        return
        [
            .. found
                .Select(one => one with { Message = one.Message.ReplaceLineEndings(" ").TrimEnd('.') })
                .Distinct()
                .OrderByDescending(one => one.IsError),
        ];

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

    private string Describe(TrialSpec trial)
    {
        var config = TrainingConfig.Parse(trial, path => path);
        var data = TrialNetworkCheck.DescribeData(config, DataRoot);
        var fields = TrialHash
            .CanonicalText(trial)
            .Split('\n')
            .Where(line => !_irrelevant.Any(start => line.StartsWith(start, StringComparison.Ordinal)));
        return string.Join('\n', fields.Append(data));
    }

    private static ComputeDevice Open(Gpu gpu)
    {
        var opening = Task.Run(gpu.Open);
        return Task.WaitAny([opening], _gpuTimeout) == 0
            ? opening.GetAwaiter().GetResult()
            : throw new TorchUnusableException($"cuda:{gpu.Number} did not answer within {_gpuTimeout.TotalSeconds} s");
    }

    private static Value[] Values(ParameterSpec drawn) =>
        drawn.Values.Count > 0 ? [.. drawn.Values] : [Value.ForNumber(drawn.Min), Value.ForNumber(drawn.Max)];

    private static IEnumerable<NetworkFinding> Compare(TrialSpec trial, HashSet<string> unusable, ComputeDevice device)
    {
        try
        {
            var dataRoot = Environment.GetEnvironmentVariable(DatasetCatalog.DataRootVariable);
            var config = TrainingConfig.Parse(trial, path => path);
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
            return
            [
                new NetworkFinding("trial.model", $"networks were not compared with the data: {e.Message}", false)
                {
                    IsOmission = true,
                },
            ];
        }
    }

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
