using DivCo.Protocol.V1;
using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Evaluation;
using DivCo.Training.Rules;
using DivCo.Training.Tasks.ClassConditional;
using Google.Protobuf;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Commands;

/// <summary>Checks whether the exported networks of a sweep fit its trials. Like <see cref="NetworkTest"/>, it uses a child process.</summary>
internal static class NetworkComparison
{
    /// <summary>The command of divco that the child process runs. It reads the sweep from standard input, and calls <see cref="RunHere"/>.</summary>
    public const string Command = "compare-networks";

    private const string Error = "error ",
        Warning = "warning ";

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

    /// <summary>Compares the networks in a child process. They must have passed <see cref="NetworkTest"/>.</summary>
    /// <param name="sweep">A complete spec that names networks by their paths.</param>
    /// <param name="unusable">Networks to leave out.</param>
    /// <returns>The problems found, and the reason why the child process failed. The reason is null if it didn't.</returns>
    public static async Task<(IReadOnlyList<NetworkFinding> Found, string? Failure)> RunAsync(
        SweepSpec sweep,
        IEnumerable<string> unusable,
        string? dataRoot,
        CancellationToken cancel
    )
    {
        var end = await ChildProcess.RunAsync([Command, "--", .. unusable], sweep.ToByteArray(), dataRoot, cancel);
        if (end.ExitCode != 0)
        {
            return ([], end.DescribeFailure());
        }

        return ([.. Read(Error), .. Read(Warning)], null);

        IEnumerable<NetworkFinding> Read(string kind) =>
            from line in Lines(end.Output)
            where line.StartsWith(kind, StringComparison.Ordinal)
            select CreateFinding(line[kind.Length..], isError: kind == Error);
    }

    /// <summary>Compares the networks in this process. Returns a line for each problem.</summary>
    public static IEnumerable<string> RunHere(SweepSpec sweep, HashSet<string> unusable) =>
        SelectTrials(sweep)
            .SelectMany(trial => Compare(trial, unusable).Concat(CompareEvaluation(trial, unusable)))
            .Select(found =>
                $"{(found.IsError ? Error : Warning)}{found.Field}: {found.Message.ReplaceLineEndings(" ")}"
            )
            .Distinct();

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
