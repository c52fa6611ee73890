namespace DivCo.Formats;

/// <summary>
/// The layout of a results folder. Every path in it comes from here: <see cref="GetSweep"/> leads on to the paths of a sweep, and
/// <see cref="GetTrial"/> to those of a trial. Only the files in a checkpoint are named elsewhere, because a checkpoint also works on its own.
/// </summary>
/// <param name="Root">The results folder. Empty to get paths that are relative to it.</param>
public sealed record ResultsLayout(string Root)
{
    public const string UploadsName = ".uploads";

    /// <summary>Folder of the code, weights and images that clients have sent.</summary>
    public string Uploads => Path.Combine(Root, UploadsName);

    /// <summary>Folder of the real images' features, if some servers have no data folder for them.</summary>
    public string FeatureNets => Path.Combine(Root, ".feature-nets");

    /// <summary>The results of simulated devices, which never mix with real ones.</summary>
    public ResultsLayout Simulated => new(Path.Combine(Root, "_simulated"));

    /// <summary>Folder of divco's own bookkeeping.</summary>
    public string Bookkeeping => Path.Combine(Root, ".divco");

    /// <summary>Usual folder of the records, see <see cref="RecordsLocation"/>.</summary>
    public string Records => Path.Combine(Bookkeeping, "records");

    /// <summary>File that names the folder of the records if they are elsewhere.</summary>
    public string RecordsNote => Path.Combine(Bookkeeping, "records.json");

    /// <summary>Folder in which the tasks of each job find each other.</summary>
    public string Jobs => Path.Combine(Bookkeeping, "jobs");

    /// <summary>Folder of the notes by which a requeued job finds its sweep.</summary>
    public string JobCalls => Path.Combine(Bookkeeping, "job-calls");

    /// <summary>Folder of the logs of the servers that <c>divco run</c> starts.</summary>
    public string ServerLogs => Path.Combine(Bookkeeping, "logs");

    /// <summary>Folder with a subfolder for each <c>divco run</c> that uses the results now.</summary>
    public string Runs => Path.Combine(Bookkeeping, "run");

    /// <summary>File that a run locks for a moment, while it reserves a sweep or GPUs.</summary>
    public string ReservationLock => Path.Combine(Bookkeeping, "reservation.lock");

    /// <summary>Folder with an empty file for each id that a sweep has had. See <see cref="SweepFolder.Inspect"/>.</summary>
    public string KnownSweeps => Path.Combine(Bookkeeping, "sweeps");

    /// <summary>Folder of the records whose sweeps' folders were removed or replaced.</summary>
    public string Orphaned => Path.Combine(Bookkeeping, "orphaned");

    /// <summary>Returns the file that says which records in Redis belong to these results. Several clusters can share the results.</summary>
    public string GetRedisNote(string cluster) => Path.Combine(Bookkeeping, $"redis-{cluster}.json");

    /// <summary>Returns the file by which a joining server shows that it has these very results, and no copy.</summary>
    public string GetJoinNote(string name) => Path.Combine(Bookkeeping, $"join-{name}");

    /// <param name="name">The hash of the file's content, and its ending.</param>
    public string GetUpload(string name) => Path.Combine(Uploads, name);

    public SweepFolder GetSweep(string id) => new(Path.Combine(Root, id));

    public TrialFolders GetTrial(TrialId trial) => GetSweep(trial.Sweep).GetTrial(trial.Index);

    /// <summary>Checks divco's own folders beside the sweeps, before a run or a server writes there. The results may be a stranger's.</summary>
    /// <inheritdoc cref="FolderBounds.Resolve" path="/exception"/>
    public void CheckLinks()
    {
        foreach (var folder in (string[])[Bookkeeping, Uploads, FeatureNets])
        {
            FolderBounds.ResolveTree(Root, folder);
        }

        if (Directory.Exists(FolderBounds.Resolve(Root, Simulated.Root)))
        {
            Simulated.CheckLinks();
        }
    }

    /// <summary>Lists the folders whose names are valid ids of sweeps, whatever they contain.</summary>
    public IEnumerable<SweepFolder> ListSweeps() => ListFolders().Where(folder => SweepId.IsValid(folder.Id));

    /// <summary>Returns a warning for each sweep that no command can name, because a user gave its folder a name such as <c>photos.old</c>.</summary>
    public IEnumerable<string> DescribeMisnamedSweeps() =>
        from folder in ListFolders()
        where !SweepId.IsValid(folder.Id) && !folder.Id.StartsWith('.') && File.Exists(folder.SpecPath)
        select $"the sweep in {folder.Root} isn't listed, because the folder's name is no id; rename it to {SweepId.Allowed}";

    private IEnumerable<SweepFolder> ListFolders() =>
        from path in Directory.Exists(Root) ? Directory.GetDirectories(Root) : []
        select new SweepFolder(path);
}
