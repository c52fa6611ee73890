namespace DivCo.Children;

/// <summary>A child's description of the step that it has created.</summary>
/// <param name="Body">Name of the function that trains one step, such as train_step.</param>
/// <param name="Networks">Names of the networks that are trained.</param>
/// <param name="Rows">The step's Dataset. Null if the child has left it unopened.</param>
/// <param name="Versions">The versions of Python, PyTorch and the libraries that the step uses, by name.</param>
public sealed record PythonStepDefinition(
    string Body,
    IReadOnlyList<string> Networks,
    RowsDefinition? Rows,
    IReadOnlyDictionary<string, string> Versions
)
{
    /// <summary>
    /// The <see cref="Versions"/>, and those of all other imported libraries. Workers may differ in these, but the trial is then inexact.
    /// For a library that the user's code imports itself, a # and a digest of its files follow.
    /// </summary>
    public IReadOnlyDictionary<string, string> Libraries { get; init; } = new Dictionary<string, string>();

    /// <summary>Number of processes that read the step's Dataset.</summary>
    public int DataloaderWorkers { get; init; }

    /// <summary>True if the loop has a function <c>validate</c>, or the LightningModule a validation.</summary>
    public bool Validates { get; init; }

    /// <summary>True if the user's code has the word LOCAL_RANK, or if its setup has named the GPU with the number of a shard above 0.</summary>
    public bool ChoosesGpuByRank { get; init; }

    /// <summary>Returns the versions as one line, which is short enough for a trial's record.</summary>
    public string DescribeVersions()
    {
        const int MaxLetters = 2000;
        var versions = Versions.Select(version => $"{version.Key} {version.Value}").Order(StringComparer.Ordinal);
        var line = string.Join(", ", versions).ReplaceLineEndings(" ");
        return line[..Math.Min(line.Length, MaxLetters)];
    }
}

/// <param name="Count">Number of training rows.</param>
/// <param name="HasSampler">True if a <c>batch_sampler</c> chooses the rows of each shard.</param>
/// <param name="IsStream">True for an <c>IterableDataset</c>. Its batches come as a sampler's, and only its first rows have indexes.</param>
/// <param name="Fingerprint">A checksum of that number, the sampler's first batches and a few fixed rows.</param>
/// <param name="Drawn">A checksum of the indexes in the sampler's first batches for all ranks.</param>
/// <param name="Loader">Null unless the training rows come in a DataLoader.</param>
public sealed record RowsDefinition(
    int Count,
    bool HasSampler,
    bool IsStream,
    string Fingerprint,
    string Drawn,
    LoaderDefinition? Loader
);

/// <summary>The user's DataLoader for the training.</summary>
/// <param name="BatchSize">Number of rows in a shard's batch. For the user's own <c>batch_sampler</c>, that of its first one.</param>
/// <param name="EpochRows">Number of rows that all shards together draw in an epoch. Null if the sampler has no length.</param>
/// <param name="IsDistributed">True if the sampler splits the rows among the shards.</param>
public sealed record LoaderDefinition(int BatchSize, int? EpochRows, bool DropsLast, bool IsDistributed);
