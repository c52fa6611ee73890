using System.CommandLine;
using System.Text.Json;
using DivCo.Protocol.V1;
using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Evaluation;
using DivCo.Training.Rules;
using DivCo.Training.Tasks.ClassConditional;
using Google.Protobuf;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Commands;

/// <summary>The command <c>divco-server networks</c>: tests the exported networks of a sweep, and checks whether they fit its trials.</summary>
internal static class NetworksCommand
{
    private const string Name = "networks";

    private static readonly Option<bool> _compareOnly = new("--compare-only")
    {
        Description = "Don't test the networks, because they were tested before",
        Hidden = true,
    };

    private static readonly Option<bool> _testOnly = new("--test-only")
    {
        Description = "Don't compare the networks with the trials, because the sweep has other errors",
        Hidden = true,
    };

    /// <summary>The fields that determine the shapes of networks.</summary>
    private static readonly string[] _deciding =
    [
        "dataset.name",
        "dataset.path",
        "evaluation.features",
        "evaluation.perceptual",
        "model.channels",
        "model.discriminator",
        "model.encoder",
        "model.generator",
        "model.image_size",
        "model.latent_dim",
    ];

    private static readonly JsonSerializerOptions _json = new()
    {
        PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
    };

    public static Command Create() =>
        new Command(
            Name,
            "Test the exported networks of a sweep. Reads the sweep as JSON from standard input and prints the problems as JSON."
        )
        {
            _compareOnly,
            _testOnly,
        }.WithAction(
            (parsed, cancel) =>
            {
                var sweep = JsonParser.Default.Parse<SweepSpec>(Console.In.ReadToEnd());
                List<NetworkFinding> found = parsed.GetValue(_compareOnly)
                    ? []
                    : TryAsync(sweep, cancel).GetAwaiter().GetResult();
                if (!parsed.GetValue(_testOnly))
                {
                    var broken = found.Where(finding => finding.IsError).Select(finding => finding.Field).ToHashSet();
                    var unusable = NetworkFields
                        .ValuesIn(sweep)
                        .Where(network => broken.Contains(network.Field) || NetworkFields.IsHash(network.Value))
                        .Select(network => network.Value)
                        .ToHashSet();
                    found.AddRange(
                        SelectTrials(sweep)
                            .SelectMany(trial => Compare(trial, unusable).Concat(CompareEvaluation(trial, unusable)))
                            .Distinct()
                    );
                }

                Console.Out.WriteLine(JsonSerializer.Serialize(found, _json));
            }
        );

    /// <summary>Checks in a child process whether the networks of a sweep fit its trials. The networks must have been tested before.</summary>
    /// <param name="sweep">A complete spec that names networks by their paths.</param>
    /// <returns>The problems found. Empty if the child process failed; the trials then report the problems when they start.</returns>
    public static async Task<IReadOnlyList<NetworkFinding>> CompareAsync(
        SweepSpec sweep,
        string? dataRoot,
        CancellationToken cancel
    )
    {
        var end = await ChildProcess.RunAsync(
            [Name, _compareOnly.Name],
            JsonFormatter.Default.Format(sweep),
            dataRoot,
            cancel
        );
        return end.ExitCode == 0 ? JsonSerializer.Deserialize<List<NetworkFinding>>(end.Output, _json)! : [];
    }

    private static async Task<List<NetworkFinding>> TryAsync(SweepSpec sweep, CancellationToken cancel)
    {
        List<NetworkFinding> found = [];
        foreach (
            var (field, path) in NetworkFields.ValuesIn(sweep).Where(network => !NetworkFields.IsHash(network.Value))
        )
        {
            var (error, remark) = await CheckNetworkCommand.TryAsync(path, cancel);
            var file = Path.GetFileName(path);
            found.AddRange(
                error is not null
                    ? Lines(error).Select(line => new NetworkFinding(field, $"{file} cannot be trained: {line}", true))
                    : Lines(remark).Select(line => new NetworkFinding(field, $"{file}: {line}", false))
            );
        }

        return found;
    }

    /// <summary>
    /// Returns a few trials that together reveal every network that doesn't fit. The first trial has the first value of every searched field.
    /// Each further trial has another value of one field that determines shapes.
    /// </summary>
    internal static IEnumerable<TrialSpec> SelectTrials(SweepSpec sweep)
    {
        var first = sweep.Parameters.ToDictionary(drawn => drawn.Key, drawn => Values(drawn.Value)[0]);
        yield return SweepDefaults.Resolve(sweep, first);
        foreach (var field in _deciding.Where(sweep.Parameters.ContainsKey))
        {
            foreach (var value in Values(sweep.Parameters[field]).Skip(1))
            {
                yield return SweepDefaults.Resolve(sweep, new Dictionary<string, Value>(first) { [field] = value });
            }
        }
    }

    private static Value[] Values(ParameterSpec drawn) =>
        drawn.Values.Count > 0 ? [.. drawn.Values] : [Value.ForNumber(drawn.Min), Value.ForNumber(drawn.Max)];

    /// <param name="unusable">
    /// Networks to leave out: those that failed their test, and those that the sweep names by a hash. Networks with a hash are already on a server,
    /// which checks them itself.
    /// </param>
    private static IEnumerable<NetworkFinding> Compare(TrialSpec trial, HashSet<string> unusable)
    {
        var here = trial.Clone();
        if (unusable.Contains(here.Model.Generator))
        {
            here.Model.ClearGenerator();
        }

        if (unusable.Contains(here.Model.Discriminator))
        {
            here.Model.ClearDiscriminator();
        }

        if (unusable.Contains(here.Model.Encoder))
        {
            here.Model.ClearEncoder();
        }

        try
        {
            var dataRoot = Environment.GetEnvironmentVariable(DatasetCatalog.DataRootVariable);
            var config = TrainingConfig.Parse(here, path => path);
            return [.. TrialNetworkCheck.Run(config, dataRoot).Select(remark => CreateFinding(remark, isError: false))];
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

    private static IEnumerable<NetworkFinding> CompareEvaluation(TrialSpec trial, HashSet<string> unusable) =>
        TrialEvaluation
            .CheckNetworks(trial, unusable)
            .Select(error => new NetworkFinding(error.Field, error.Description, true));

    private static string[] Lines(string text) =>
        text.Split('\n', StringSplitOptions.RemoveEmptyEntries | StringSplitOptions.TrimEntries);

    private static NetworkFinding CreateFinding(string message, bool isError)
    {
        var end = message.IndexOf(": ", StringComparison.Ordinal);
        return new NetworkFinding(message[..end], message[(end + 2)..].TrimEnd('.'), isError);
    }
}

/// <summary>A problem with a network of a sweep.</summary>
/// <param name="Field">The field that names the network's file.</param>
/// <param name="IsError">True if the sweep can't be trained.</param>
internal sealed record NetworkFinding(string Field, string Message, bool IsError);
