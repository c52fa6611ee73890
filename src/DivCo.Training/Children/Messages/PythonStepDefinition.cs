using System.Text.Json;

namespace DivCo.Training.Children;

/// <summary>A child's description of the step that it has created.</summary>
/// <param name="Name">Name of the step's class.</param>
/// <param name="Updates">The updates, in the order in which they run.</param>
/// <param name="OwnOptimizers">The networks that get an optimizer from the step's method <c>create_optimizers</c>. For an iteration, all.</param>
/// <param name="Defaults">The step's own values by the paths of their fields, such as <c>loss_weights.adv</c>. Each of its numbers has one.</param>
/// <param name="Rows">The step's own Dataset. Null if the server has the data.</param>
/// <param name="Versions">The versions of Python, PyTorch and the libraries that the step uses, by name.</param>
internal sealed record PythonStepDefinition(
    string Name,
    IReadOnlyList<UpdateDefinition> Updates,
    IReadOnlyList<string> OwnOptimizers,
    IReadOnlyDictionary<string, JsonElement> Defaults,
    RowsDefinition? Rows,
    IReadOnlyDictionary<string, string> Versions
)
{
    /// <summary>True if the only update is a whole iteration, which calls its own optimizers, and may change any tensor.</summary>
    public bool IsIteration { get; init; }

    /// <summary>
    /// The <see cref="Versions"/>, and those of all other imported libraries. Workers may differ in these; they only explain a difference.
    /// For a library that the user's code imports itself, a # and a digest of its files follow.
    /// </summary>
    public IReadOnlyDictionary<string, string> Libraries { get; init; } = new Dictionary<string, string>();

    /// <summary>The lowest and the highest value that the step expects in tensors of its data, by their names.</summary>
    public IReadOnlyDictionary<string, double[]> Ranges { get; init; } = new Dictionary<string, double[]>();

    /// <summary>Number of processes that read the step's own Dataset.</summary>
    public int DataloaderWorkers { get; init; }

    /// <summary>Steps between two validations that are part of the training, as in Lightning. Null if only checkpoints are measured.</summary>
    public int? ValidationEvery { get; init; }

    /// <summary>Returns the versions as one line, which is short enough for a trial's record.</summary>
    public string DescribeVersions()
    {
        const int MaxLetters = 2000;
        var versions = Versions.Select(version => $"{version.Key} {version.Value}").Order(StringComparer.Ordinal);
        var line = string.Join(", ", versions).ReplaceLineEndings(" ");
        return line[..Math.Min(line.Length, MaxLetters)];
    }

    /// <summary>Names of the networks that are trained.</summary>
    public IEnumerable<string> ListNetworks() => Updates.SelectMany(update => update.Networks).Distinct();

    /// <summary>Returns the step of a network's first update.</summary>
    public int FindStart(string network) =>
        Updates.Where(update => update.Networks.Contains(network)).Min(update => update.Start);

    /// <summary>Returns the step of each network's first update.</summary>
    public Dictionary<string, int> ListStarts() => ListNetworks().ToDictionary(network => network, FindStart);

    /// <summary>Returns the default of each <c>divco.number</c>, by its name.</summary>
    public Dictionary<string, JsonElement> ListNumbers()
    {
        const string Prefix = "numbers.";
        return Defaults
            .Where(one => one.Key.StartsWith(Prefix, StringComparison.Ordinal))
            .ToDictionary(one => one.Key[Prefix.Length..], one => one.Value);
    }
}

/// <param name="Networks">Names of the networks that the update trains.</param>
/// <param name="Every">The update runs in steps <paramref name="Start"/>, <c>Start + Every</c> and so on.</param>
/// <param name="Weights">Number of the tensors that it trains.</param>
/// <param name="Length">Number of elements in its sum.</param>
/// <param name="HasAfter">True if a method follows it, which may change any tensor.</param>
internal sealed record UpdateDefinition(
    string Name,
    IReadOnlyList<string> Networks,
    int Every,
    int Start,
    int Weights,
    long Length,
    bool HasAfter
)
{
    /// <param name="step">Number of completed steps.</param>
    public bool IsDue(int step) => step >= Start && (step - Start) % Every == 0;
}

/// <param name="Count">Number of training rows.</param>
/// <param name="HeldOut">Number of held-out rows.</param>
/// <param name="HasSampler">True if a <c>batch_sampler</c> chooses the rows of each shard.</param>
/// <param name="Fingerprint">A checksum of these numbers, the sampler's first batches and a few fixed rows.</param>
/// <param name="Drawn">A checksum of the indexes in the sampler's first batches for all ranks, and in the validation.</param>
/// <param name="Loader">Null unless the training rows come in a DataLoader.</param>
internal sealed record RowsDefinition(
    int Count,
    int HeldOut,
    bool HasSampler,
    string Fingerprint,
    string Drawn,
    LoaderDefinition? Loader
);

/// <summary>The user's DataLoader for the training.</summary>
/// <param name="BatchSize">Number of rows in a shard's batch. For the user's own <c>batch_sampler</c>, that of its first one.</param>
/// <param name="EpochRows">Number of rows that all shards together draw in an epoch. Null if the sampler has no length.</param>
/// <param name="IsDistributed">True if the sampler splits the rows among the shards.</param>
internal sealed record LoaderDefinition(int BatchSize, int? EpochRows, bool DropsLast, bool IsDistributed);
