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

    /// <summary>Null unless the setup has seeded PyTorch itself.</summary>
    public OwnSeed? OwnSeed { get; init; }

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

/// <param name="Place">The user's line that has set it. Empty if only a library has.</param>
/// <param name="Generator">A checksum of PyTorch's generator after the setup.</param>
public sealed record OwnSeed(string Place, string Generator);

/// <param name="Count">Number of training rows. For a stream, only those of its first batches.</param>
/// <param name="HasSampler">False if divco shuffles a Dataset into batches of the trial's <c>batch_size</c>.</param>
/// <param name="IsStream">True for any data but a DataLoader over a Dataset with indexes.</param>
/// <param name="Fingerprint">A checksum of that number, the first batches and a few fixed rows.</param>
/// <param name="EpochSteps">Number of steps until the first epoch has ended. Null if the data have no length.</param>
/// <param name="Loader">Null if the user has only given a Dataset.</param>
public sealed record RowsDefinition(
    int Count,
    bool HasSampler,
    bool IsStream,
    string Fingerprint,
    int? EpochSteps,
    LoaderDefinition? Loader
);

/// <summary>The user's DataLoader for the training, or what else gives its batches.</summary>
/// <param name="BatchSize">Number of rows in a shard's batch. For the user's own <c>batch_sampler</c>, that of its first one.</param>
/// <param name="EpochRows">Number of rows that all shards together draw in an epoch. Null if the sampler has no length.</param>
/// <param name="IsDistributed">True if each of several shards reads a whole loader of its own. Otherwise they take turns.</param>
public sealed record LoaderDefinition(int BatchSize, int? EpochRows, bool DropsLast, bool IsDistributed);
