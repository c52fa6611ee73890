using System.Text;
using DivCo.Formats;

namespace DivCo.Engine.Checkpoints;

/// <summary>
/// The checkpoints of one trial. Each is a folder such as <c>ROOT/step-000200-e8/</c>, for step 200 and quorum epoch 8. The epoch increases whenever
/// the trial's workers change. The folder has weights.safetensors, optimizer.safetensors, trial.json and manifest.json, which never change. Its
/// metrics follow in samples.json and evaluation.json. A new checkpoint is written to a temporary folder, with the manifest as the last file. After
/// everything is flushed to disk, the folder gets its final name. So a checkpoint is either complete or absent, even if the process is killed.
/// </summary>
/// <param name="root">Folder of the checkpoints, created with the first one.</param>
/// <param name="clock">Clock for written_at. Null for the system clock.</param>
/// <param name="claim">The right to write into the sweep's folder. Null for a reader, or for checkpoints outside of a sweep.</param>
public sealed class CheckpointFolder(string root, TimeProvider? clock = null, SweepClaim? claim = null)
{
    /// <summary>Name of the manifest in a checkpoint's folder, which lists the other files.</summary>
    public const string ManifestFile = CheckpointReader.ManifestFile;

    /// <summary>Name of the file with the weights in a checkpoint's folder.</summary>
    public const string WeightsFile = CheckpointReader.WeightsFile;

    /// <summary>Name of the file with the trial's settings in a checkpoint's folder.</summary>
    public const string TrialFile = CheckpointReader.TrialFile;

    /// <summary>Names of the files with tensors in a checkpoint's folder.</summary>
    public static IReadOnlyList<string> TensorFiles { get; } = [WeightsFile, CheckpointReader.OptimizerFile];

    /// <summary>The files that <see cref="TryKeep"/> keeps.</summary>
    private static readonly string[] _keptFiles = [WeightsFile, CheckpointReader.OptimizerFile, ManifestFile];

    public string Root { get; } = Path.GetFullPath(root);

    public SweepClaim? Claim => claim;

    /// <summary>Returns the hardware class of the newest readable checkpoint in the last trial that has one. Null if a sweep has none.</summary>
    public static string? FindHardwareClass(SweepFolder sweep)
    {
        var checkpoints =
            from trial in sweep.ListTrials().OrderDescending()
            let folder = new CheckpointFolder(sweep.GetTrial(trial).Checkpoints)
            from name in folder.ListNames().Reverse()
            select folder.PathOf(name);
        foreach (var path in checkpoints)
        {
            try
            {
                return CheckpointReader.ReadManifest(path, trialHash: null).Manifest.HardwareClass;
            }
            catch (CheckpointException)
            {
                // The trial reports this checkpoint if it needs it.
            }
        }

        return null;
    }

    /// <summary>Returns the names of the checkpoints, sorted by step, then epoch. Doesn't verify them.</summary>
    public IReadOnlyList<string> ListNames() =>
        !Directory.Exists(Root)
            ? []
            :
            [
                .. from path in Directory.EnumerateDirectories(Root, "step-*")
                let name = Path.GetFileName(path)
                let order = CheckpointName.TryParse(name, out int step, out uint epoch) ? (step, epoch) : (-1, 0)
                where order.Item1 >= 0
                orderby order
                select name,
            ];

    /// <summary>Returns true if the folder has a checkpoint of this step and epoch, or a newer one. Doesn't verify it.</summary>
    public bool HasReached(int step, uint epoch) =>
        ListNames()
            .Any(name =>
                CheckpointName.TryParse(name, out int itsStep, out uint itsEpoch)
                && (itsEpoch, itsStep).CompareTo((epoch, step)) >= 0
            );

    /// <summary>Returns true if a process has begun to write this checkpoint. That process may have been killed since.</summary>
    public bool HasBegun(int step, uint epoch) => UnfinishedFolder.Exists(Root, CheckpointName.Format(step, epoch));

    /// <summary>Writes a checkpoint and flushes it to disk. If the same checkpoint already exists, returns the existing one.</summary>
    /// <exception cref="CheckpointException">
    /// <see cref="CheckpointFault.Conflict"/>: a different or unreadable checkpoint has the same name.
    /// <see cref="CheckpointFault.Storage"/>: the file system reported an error; it's safe to retry.
    /// </exception>
    /// <exception cref="ArgumentException">A tensor is malformed, or two have the same name.</exception>
    public WrittenCheckpoint Write(TrainingSnapshot snapshot, CheckpointFacts facts) =>
        Write(
            snapshot.Step,
            file => Safetensors.Write(file, snapshot.Weights),
            file => Safetensors.Write(file, snapshot.Moments),
            facts
        );

    /// <summary>Writes a checkpoint whose two files of tensors come from functions.</summary>
    internal WrittenCheckpoint Write(int step, Action<Stream> weights, Action<Stream> moments, CheckpointFacts facts) =>
        Publish(step, facts.Epoch, folder => WriteFiles(folder, step, weights, moments, facts));

    /// <summary>Adds the results of an evaluation to a checkpoint.</summary>
    /// <param name="testSha256">SHA-256 of the test images. Null if there were none.</param>
    /// <exception cref="CheckpointException">The file system reported an error; it's safe to retry.</exception>
    public static WrittenCheckpoint AddEvaluation(
        WrittenCheckpoint checkpoint,
        IReadOnlyDictionary<string, double> metrics,
        IReadOnlyDictionary<string, string> leftOut,
        string? testSha256 = null,
        SweepClaim? claim = null
    )
    {
        var figures = new CheckpointEvaluation(checkpoint.ManifestSha256, metrics, leftOut, testSha256);
        WriteBeside(checkpoint, CheckpointEvaluation.FileName, figures, claim);
        return checkpoint with { Evaluation = figures };
    }

    /// <summary>Adds the metrics of its sample images to a checkpoint.</summary>
    /// <exception cref="CheckpointException">The file system reported an error; it's safe to retry.</exception>
    public static WrittenCheckpoint AddSampleMetrics(
        WrittenCheckpoint checkpoint,
        IReadOnlyDictionary<string, double> metrics,
        string? testSha256 = null,
        SweepClaim? claim = null,
        IReadOnlyDictionary<string, string>? badRows = null
    )
    {
        var samples = new CheckpointEvaluation(
            checkpoint.ManifestSha256,
            metrics,
            new Dictionary<string, string>(),
            testSha256
        )
        {
            BadRows = badRows is { Count: > 0 } ? badRows : null,
        };
        WriteBeside(checkpoint, CheckpointEvaluation.SamplesFileName, samples, claim);
        return checkpoint with { Samples = samples };
    }

    /// <summary>Returns why some open files aren't a complete checkpoint. Null if they are.</summary>
    /// <param name="manifest">The file manifest.json. Null if it's missing.</param>
    /// <param name="hashes">The SHA-256 of each file, by its name.</param>
    /// <param name="isKept">True for a folder from <see cref="TryKeep"/>, which needs only the tensors.</param>
    public static string? FindFault(Stream? manifest, IReadOnlyDictionary<string, string> hashes, bool isKept)
    {
        if (manifest is null)
        {
            return $"{ManifestFile} is missing";
        }

        try
        {
            manifest.Position = 0;
            return (
                from file in CheckpointReader.ParseManifest(manifest, manifest.Length).Files
                where !isKept || _keptFiles.Contains(file.Key)
                where hashes.GetValueOrDefault(file.Key) != file.Value.Sha256
                select $"{file.Key} is missing, or doesn't match the manifest"
            ).FirstOrDefault();
        }
        catch (Exception e) when (e is InvalidDataException or NotSupportedException)
        {
            return $"{ManifestFile}: {e.Message}";
        }
    }

    /// <summary>Loads and verifies a checkpoint's weights, without the moments of the optimizers.</summary>
    /// <param name="folder">Full path of the checkpoint.</param>
    /// <exception cref="CheckpointException">The file is missing or damaged. The message names the file and the reason.</exception>
    public static TrainingSnapshot LoadWeights(string folder, CheckpointManifest manifest) =>
        new(manifest.Step, CheckpointReader.ReadTensors(folder, CheckpointReader.WeightsFile, manifest), []);

    /// <summary>
    /// Keeps a checkpoint's tensors and manifest under a name in this folder, whatever happens to the checkpoint later. The files are hard links, or
    /// copies if the file system doesn't support links. Does nothing if the name exists.
    /// </summary>
    /// <returns>False if the checkpoint is gone.</returns>
    /// <exception cref="IOException">The file system reported an error; it's safe to retry.</exception>
    public bool TryKeep(string checkpoint, string name)
    {
        if (Directory.Exists(PathOf(name)))
        {
            return true;
        }

        bool isLinked = false;
        claim.Write(Root, pinned =>
        {
            DurableFolder.Create(pinned);
            using var unfinished = UnfinishedFolder.Create(pinned, name);
            isLinked = _keptFiles.All(file =>
                DurableFiles.TryLink(Path.Combine(checkpoint, file), Path.Combine(unfinished.Path, file))
            );
            if (isLinked)
            {
                unfinished.TryPublish(Path.Combine(pinned, name));
            }
        });
        return isLinked;
    }

    /// <summary>Creates a checkpoint with the files that <see cref="TryKeep"/> needs from parts that a client has sent, and verifies every byte.</summary>
    /// <param name="manifest">The content of manifest.json.</param>
    /// <param name="locate">Returns the path of the file of tensors with a SHA-256.</param>
    /// <exception cref="CheckpointException">A part is missing or damaged.</exception>
    public WrittenCheckpoint Assemble(ReadOnlyMemory<byte> manifest, Func<string, string> locate)
    {
        string folder = Directory.CreateDirectory(PathOf("sent")).FullName;
        DurableFiles.Write(Path.Combine(folder, ManifestFile), manifest);
        (CheckpointManifest read, string sha256) = CheckpointReader.ReadManifest(
            folder,
            trialHash: null,
            anyName: true
        );
        foreach (string file in TensorFiles)
        {
            string hash = read.Files[file].Sha256;
            if (!UploadName.IsHash(hash) || !DurableFiles.TryLink(locate(hash), Path.Combine(folder, file)))
            {
                throw new CheckpointException(CheckpointFault.Missing, file, "wasn't sent; submit the sweep again");
            }

            CheckpointReader.VerifyFile(folder, file, read);
        }

        return new WrittenCheckpoint(Path.GetFileName(folder), folder, sha256, read);
    }

    /// <summary>
    /// Adds another trial's checkpoint to this trial. The files are hard links, or
    /// copies if the file system doesn't support links. So either checkpoint can be deleted without damaging the other.
    /// </summary>
    /// <param name="other">Checkpoint folder of the other trial.</param>
    /// <param name="found">The other trial's checkpoint. Its metrics aren't copied, and its readers verify it.</param>
    /// <param name="own">Facts of this trial: its id, hash, epoch and <c>trial.json</c>. The rest is taken from the other checkpoint.</param>
    /// <exception cref="CheckpointException">
    /// A checkpoint can't be read or written, for example because the other one was deleted. The message names the file and the reason.
    /// </exception>
    public WrittenCheckpoint LinkFrom(CheckpointFolder other, WrittenCheckpoint found, CheckpointFacts own)
    {
        return Publish(found.Manifest.Step, own.Epoch, LinkFiles);

        CheckpointManifest LinkFiles(string folder)
        {
            var files = new SortedDictionary<string, CheckpointFile>(
                found.Manifest.Files.ToDictionary(),
                StringComparer.Ordinal
            );
            foreach (string file in files.Keys.Where(file => file != TrialFile))
            {
                if (!DurableFiles.TryLink(Path.Combine(other.PathOf(found.Name), file), Path.Combine(folder, file)))
                {
                    throw new CheckpointException(CheckpointFault.Missing, found.Path, "was deleted meanwhile");
                }
            }

            files[TrialFile] = DurableFiles.Write(
                Path.Combine(folder, TrialFile),
                Encoding.UTF8.GetBytes(own.Trial ?? "")
            );
            return found.Manifest with
            {
                TrialId = own.TrialId,
                TrialHash = own.TrialHash,
                Epoch = own.Epoch,
                Files = files,
                WrittenAt = (clock ?? TimeProvider.System).GetUtcNow(),
            };
        }
    }

    /// <summary>Verifies every byte of a checkpoint without loading it.</summary>
    /// <param name="path">A full path, or a name in this folder.</param>
    /// <param name="trialHash">Hash of the trial that the checkpoint must belong to.</param>
    /// <param name="manifestSha256">Expected hash of the manifest. Null to trust the manifest's own hash.</param>
    /// <param name="anyName">
    /// True to accept a copy with a custom folder name. A name such as <c>step-000200-e8</c> must still match the content.
    /// </param>
    /// <exception cref="CheckpointException">
    /// The checkpoint is missing, damaged or not the expected one. The message names the file and the reason.
    /// </exception>
    public CheckpointManifest Verify(
        string path,
        string? trialHash,
        string? manifestSha256 = null,
        bool anyName = false
    )
    {
        string folder = PathOf(path);
        CheckpointManifest manifest = CheckpointReader
            .ReadManifest(folder, trialHash, manifestSha256, anyName)
            .Manifest;
        foreach (string name in manifest.Files.Keys)
        {
            CheckpointReader.VerifyFile(folder, name, manifest);
        }

        return manifest;
    }

    /// <summary>Finds a checkpoint and its metrics, and verifies every byte.</summary>
    /// <inheritdoc cref="ReadManifest"/>
    public WrittenCheckpoint FindIntact(string path, string? trialHash)
    {
        WrittenCheckpoint found = Find(path, trialHash);
        Verify(path, trialHash, found.ManifestSha256);
        return found;
    }

    /// <summary>
    /// Reads the manifest of a checkpoint and checks it against the folder's name and the trial. Doesn't check the files that it lists.
    /// </summary>
    /// <param name="path">A full path, or a name in this folder.</param>
    /// <param name="trialHash">Hash of the trial that the checkpoint must belong to.</param>
    /// <exception cref="CheckpointException">
    /// The checkpoint is missing, damaged or not the expected one. The message names the file and the reason.
    /// </exception>
    public CheckpointManifest ReadManifest(string path, string trialHash) =>
        CheckpointReader.ReadManifest(PathOf(path), trialHash).Manifest;

    /// <summary>Finds a checkpoint and its metrics, with the same checks as <see cref="ReadManifest"/>. Without a hash, any trial's is accepted.</summary>
    /// <inheritdoc cref="ReadManifest"/>
    public WrittenCheckpoint Find(string path, string? trialHash)
    {
        string folder = PathOf(path);
        (CheckpointManifest manifest, string sha256) = CheckpointReader.ReadManifest(folder, trialHash);
        return new WrittenCheckpoint(Path.GetFileName(folder), folder, sha256, manifest)
        {
            Samples = CheckpointEvaluation.Read(folder, sha256, CheckpointEvaluation.SamplesFileName),
            Evaluation = CheckpointEvaluation.Read(folder, sha256),
        };
    }

    /// <summary>Deletes unfinished checkpoints of killed processes. Keeps checkpoints that another process is still writing.</summary>
    public void RemoveUnfinished()
    {
        if (Directory.Exists(Root) && claim?.Check().IsOwn != false)
        {
            UnfinishedFolder.RemoveAbandoned(Root);
        }
    }

    /// <summary>Checks that the sweep's folder is still that of this trial, before results are added to a checkpoint.</summary>
    /// <exception cref="CheckpointException">It isn't now; it's safe to retry.</exception>
    internal void RequireClaim()
    {
        if (claim?.Check() is { IsOwn: false } lost)
        {
            throw CheckpointException.CannotWrite(Root, new IOException(lost.Reason));
        }
    }

    private static void WriteBeside(
        WrittenCheckpoint checkpoint,
        string name,
        CheckpointEvaluation results,
        SweepClaim? claim
    )
    {
        string path = Path.Combine(checkpoint.Path, name);
        try
        {
            claim.Write(path, pinned => AtomicFile.Write(pinned, file => file.Write(results.Encode())));
        }
        catch (IOException) when (!Directory.Exists(checkpoint.Path) && claim?.Check().IsOwn != false)
        {
            // The checkpoint was deleted in the meantime.
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw CheckpointException.CannotWrite(path, e);
        }
    }

    public string PathOf(string path) => Path.TrimEndingDirectorySeparator(Path.GetFullPath(path, Root));

    /// <summary>Creates a checkpoint under a temporary name, with the manifest as the last file, and then renames it.</summary>
    /// <param name="fill">Puts the other files into a folder, and returns their manifest.</param>
    private WrittenCheckpoint Publish(int step, uint epoch, Func<string, CheckpointManifest> fill)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(step);
        string name = CheckpointName.Format(step, epoch);
        string final = Path.Combine(Root, name);
        try
        {
            WrittenCheckpoint? published = null;
            claim.Write(Root, pinned => published = PublishIn(pinned));
            return published!;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw CheckpointException.CannotWrite(final, e);
        }

        WrittenCheckpoint PublishIn(string pinned)
        {
            DurableFolder.Create(pinned);
            using var unfinished = UnfinishedFolder.Create(pinned, name);

            // No other sweep has this random name, so the usual path is safe. Messages about damaged files need it.
            string folder = PathOf(Path.GetFileName(unfinished.Path));
            CheckpointManifest manifest = fill(folder).WithContentHash();
            CheckpointFile written = DurableFiles.Write(Path.Combine(folder, ManifestFile), manifest.Encode());
            claim?.Require(); // writing may have taken minutes
            return unfinished.TryPublish(Path.Combine(pinned, name))
                ? new WrittenCheckpoint(name, final, written.Sha256, manifest)
                : Existing(final, manifest);
        }
    }

    private CheckpointManifest WriteFiles(
        string folder,
        int step,
        Action<Stream> writeWeights,
        Action<Stream> writeMoments,
        CheckpointFacts facts
    )
    {
        CheckpointFile weights = DurableFiles.Write(Path.Combine(folder, WeightsFile), writeWeights);
        CheckpointFile optimizer = DurableFiles.Write(
            Path.Combine(folder, CheckpointReader.OptimizerFile),
            writeMoments
        );
        var files = new SortedDictionary<string, CheckpointFile>(StringComparer.Ordinal)
        {
            [WeightsFile] = weights,
            [CheckpointReader.OptimizerFile] = optimizer,
        };
        if (facts.Trial is { } trial)
        {
            files[TrialFile] = DurableFiles.Write(Path.Combine(folder, TrialFile), Encoding.UTF8.GetBytes(trial));
        }

        foreach (var (name, bytes) in facts.Files ?? new Dictionary<string, ReadOnlyMemory<byte>>())
        {
            files[name] = DurableFiles.Write(Path.Combine(folder, name), bytes);
        }

        var manifest = new CheckpointManifest(
            CheckpointManifest.CurrentFormatVersion,
            facts.TrialId,
            facts.TrialHash,
            step,
            facts.Epoch,
            new SortedDictionary<string, double>(facts.Metrics.ToDictionary(), StringComparer.Ordinal),
            files,
            weights.Sha256,
            CheckpointManifest.StateHash(weights.Sha256, optimizer.Sha256, step),
            facts.HardwareClass,
            (clock ?? TimeProvider.System).GetUtcNow(),
            ContentSha256: "",
            facts.DatasetSha256,
            facts.ClassNames,
            CheckpointManifest.CurrentBuild,
            facts.Inexact ? true : null,
            facts.Preparation?.LoadSize,
            facts.Preparation?.Crop,
            facts.Preparation?.Format,
            facts.Preparation?.InputFormat
        )
        {
            ReaderVersion = facts.Preparation?.Reader.Version ?? 0,
            PixelsSha256 = facts.PixelsSha256,
            Skips = facts.Skips,
            Timeline = facts.Timeline,
            RecentLoss = facts.RecentLoss,
            Summaries = facts.Summaries,
            Plateau = facts.Plateau,
            Validation = facts.Validation,
            SeededStart = facts.SeededStart,
            StateDict = facts.StateDict,
            Approximation = facts.Approximation,
            Proofs = facts.Proofs,
        };
        return manifest with { Seal = facts.Trust?.Sign(manifest.DescribeState()) };
    }

    private WrittenCheckpoint Existing(string final, CheckpointManifest wanted)
    {
        try
        {
            WrittenCheckpoint existing = FindIntact(final, wanted.TrialHash);
            if (existing.Manifest.StateSha256 == wanted.StateSha256)
            {
                DurableFolder.Flush(Root);
                return existing with { Samples = null, Evaluation = null };
            }

            throw new CheckpointException(
                CheckpointFault.Conflict,
                final,
                $"exists with state_sha256 {existing.Manifest.StateSha256}, but the new state has {wanted.StateSha256}; checkpoints are never overwritten"
            );
        }
        catch (CheckpointException e)
            when (e.Fault is CheckpointFault.Damaged or CheckpointFault.Missing or CheckpointFault.Foreign)
        {
            throw new CheckpointException(
                CheckpointFault.Conflict,
                final,
                $"exists, but is not this checkpoint: {e.Message}; delete it first, because checkpoints are never overwritten",
                e
            );
        }
    }
}
