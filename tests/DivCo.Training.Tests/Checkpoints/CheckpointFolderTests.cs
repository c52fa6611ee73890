using System.Security.Cryptography;
using System.Text;
using System.Text.Json;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;

namespace DivCo.Training.Tests.Checkpoints;

public sealed class CheckpointFolderTests : IDisposable
{
    private static readonly Dictionary<string, string> _none = [];

    private readonly TemporaryFolder _folder = new();
    private readonly CheckpointFolder _checkpoints;

    public CheckpointFolderTests() =>
        _checkpoints = new CheckpointFolder(_folder.File("sweep", "trials", "3", "checkpoints"));

    [Fact]
    public void A_checkpoint_is_read_back_bit_for_bit()
    {
        TrainingSnapshot snapshot = Samples.Snapshot(200);
        WrittenCheckpoint written = _checkpoints.Write(snapshot, Samples.Facts());
        Assert.Equal("step-000200-e8", written.Name);
        Assert.Equal(Path.Combine(_checkpoints.Root, "step-000200-e8"), written.Path);
        Samples.AssertSame(snapshot, _checkpoints.Load(written.Path, Samples.TrialHash));
        Samples.AssertSame(snapshot, _checkpoints.Load(written.Name, Samples.TrialHash));
        CheckpointManifest manifest = _checkpoints.Verify(
            written.Path + "/",
            Samples.TrialHash,
            written.ManifestSha256
        );
        Assert.Equal(Samples.Facts().Metrics, manifest.Metrics);
        Assert.Equal([written.Path], Directory.GetFileSystemEntries(_checkpoints.Root));
        Assert.Equal(4, Directory.GetFileSystemEntries(written.Path).Length);
        Assert.Equal(
            (Samples.Trial, "hash-of-the-data"),
            (File.ReadAllText(Path.Combine(written.Path, "trial.json")), manifest.DatasetSha256)
        );
    }

    [Fact]
    public void The_manifest_has_the_hashes_that_sha256sum_prints()
    {
        WrittenCheckpoint written = _checkpoints.Write(Samples.Snapshot(200), Samples.Facts());
        string Sha256(string file) =>
            Convert.ToHexStringLower(SHA256.HashData(File.ReadAllBytes(Path.Combine(written.Path, file))));
        JsonElement manifest = JsonElement.Parse(File.ReadAllText(Path.Combine(written.Path, "manifest.json")));
        string weights = Sha256("weights.safetensors");
        string optimizer = Sha256("optimizer.safetensors");
        string state = Convert.ToHexStringLower(
            SHA256.HashData(Encoding.ASCII.GetBytes($"weights={weights}\noptimizer={optimizer}\nstep=200\n"))
        );

        Assert.Equal(Sha256("manifest.json"), written.ManifestSha256);
        Assert.Equal(1, manifest.GetProperty("format_version").GetInt32());
        Assert.Equal("sweep/3", manifest.GetProperty("trial_id").GetString());
        Assert.Equal(Samples.TrialHash, manifest.GetProperty("trial_hash").GetString());
        Assert.Equal((200, 8), (manifest.GetProperty("step").GetInt32(), manifest.GetProperty("epoch").GetInt32()));
        Assert.Equal(weights, manifest.GetProperty("weights_sha256").GetString());
        Assert.Equal(state, manifest.GetProperty("state_sha256").GetString());
        Assert.Equal("cpu avx2 2.10", manifest.GetProperty("hardware_class").GetString());
        Assert.Equal(JsonValueKind.Null, manifest.GetProperty("metrics").GetProperty("loss_d").ValueKind);
        Assert.Equal(0.1 + 0.2, manifest.GetProperty("metrics").GetProperty("loss_g").GetDouble());
        Assert.Equal(
            weights,
            manifest.GetProperty("files").GetProperty("weights.safetensors").GetProperty("sha256").GetString()
        );
        Assert.Equal(
            new FileInfo(Path.Combine(written.Path, "optimizer.safetensors")).Length,
            manifest.GetProperty("files").GetProperty("optimizer.safetensors").GetProperty("bytes").GetInt64()
        );
    }

    [Fact]
    public void A_checkpoint_without_its_trial_and_data_is_still_read()
    {
        WrittenCheckpoint written = _checkpoints.Write(
            Samples.Snapshot(200),
            Samples.Facts() with
            {
                Trial = null,
                DatasetSha256 = null,
            }
        );
        Assert.DoesNotContain(
            "dataset",
            File.ReadAllText(Path.Combine(written.Path, "manifest.json")),
            StringComparison.Ordinal
        );
        Assert.DoesNotContain("trial.json", _checkpoints.Verify(written.Name, Samples.TrialHash).Files.Keys);
        Samples.AssertSame(Samples.Snapshot(200), _checkpoints.Load(written.Name, Samples.TrialHash));
    }

    [Fact]
    public void The_same_state_may_be_written_again_and_changes_nothing()
    {
        WrittenCheckpoint first = _checkpoints.Write(Samples.Snapshot(200), Samples.Facts());
        byte[] manifest = File.ReadAllBytes(Path.Combine(first.Path, "manifest.json"));
        WrittenCheckpoint second = _checkpoints.Write(
            Samples.Snapshot(200),
            Samples.Facts() with
            {
                Metrics = new Dictionary<string, double>(),
            }
        );
        Assert.Equal(first.ManifestSha256, second.ManifestSha256);
        Assert.Equal(first.Manifest.WrittenAt, second.Manifest.WrittenAt);
        Assert.Equal(manifest, File.ReadAllBytes(Path.Combine(first.Path, "manifest.json")));
        Assert.Equal([first.Path], Directory.GetFileSystemEntries(_checkpoints.Root));
    }

    [Fact]
    public void Another_state_under_the_same_name_is_refused_and_the_first_stays()
    {
        WrittenCheckpoint first = _checkpoints.Write(Samples.Snapshot(200), Samples.Facts());
        TrainingSnapshot otherMoments = Samples.Snapshot(200) with { Moments = Samples.Snapshot(200, seed: 2).Moments };
        foreach (
            (TrainingSnapshot snapshot, CheckpointFacts facts) in new[]
            {
                (Samples.Snapshot(200, seed: 2), Samples.Facts()),
                (otherMoments, Samples.Facts()),
                (Samples.Snapshot(200), Samples.Facts(trialHash: "another")),
            }
        )
        {
            var refused = Assert.Throws<CheckpointException>(() => _checkpoints.Write(snapshot, facts));
            Assert.Equal(CheckpointFault.Conflict, refused.Fault);
            Assert.Contains("step-000200-e8", refused.Message, StringComparison.Ordinal);
        }

        _checkpoints.Verify(first.Path, Samples.TrialHash, first.ManifestSha256);
        Assert.Equal([first.Path], Directory.GetFileSystemEntries(_checkpoints.Root));
    }

    [Fact]
    public void A_damaged_checkpoint_is_not_overwritten_either()
    {
        WrittenCheckpoint first = _checkpoints.Write(Samples.Snapshot(200), Samples.Facts());
        File.Delete(Path.Combine(first.Path, "optimizer.safetensors"));
        var refused = Assert.Throws<CheckpointException>(() =>
            _checkpoints.Write(Samples.Snapshot(200), Samples.Facts())
        );
        Assert.Equal(CheckpointFault.Conflict, refused.Fault);
        Directory.Delete(first.Path, recursive: true);
        _checkpoints.Write(Samples.Snapshot(200), Samples.Facts());
        _checkpoints.Verify(first.Path, Samples.TrialHash);
    }

    [Fact]
    public void Deleting_one_of_two_trials_that_share_a_checkpoint_leaves_the_other_whole()
    {
        foreach (bool deletesFirst in new[] { true, false })
        {
            var other = new CheckpointFolder(_folder.File($"{deletesFirst}", "checkpoints"));
            WrittenCheckpoint first = _checkpoints.Write(Samples.Snapshot(200), Samples.Facts());
            first = CheckpointFolder.AddEvaluation(
                first,
                new Dictionary<string, double> { ["recall"] = 0.5 },
                _none,
                "test"
            );
            CheckpointFacts own = Samples.Facts(epoch: 1, trialHash: "longer") with
            {
                TrialId = "later/0",
                Trial = "{}",
            };

            WrittenCheckpoint second = other.LinkFrom(_checkpoints, first, own);
            Assert.Equal(second.ManifestSha256, other.LinkFrom(_checkpoints, first, own).ManifestSha256);

            CheckpointFolder left = deletesFirst ? other : _checkpoints;
            Directory.Delete(deletesFirst ? first.Path : second.Path, recursive: true);
            string hash = deletesFirst ? "longer" : Samples.TrialHash;
            WrittenCheckpoint found = left.Find(left.ListNames().Single(), hash);
            left.Verify(found.Name, hash);
            Samples.AssertSame(Samples.Snapshot(200), left.Load(found.Name, hash));
            Assert.Equal(deletesFirst, found.Evaluation is null);
            Assert.Equal(deletesFirst ? "later/0" : "sweep/3", found.Manifest.TrialId);
            Assert.Equal(deletesFirst ? "{}" : Samples.Trial, File.ReadAllText(Path.Combine(found.Path, "trial.json")));
        }
    }

    [Fact]
    public void A_checkpoint_that_is_deleted_while_it_is_shared_leaves_nothing()
    {
        var other = new CheckpointFolder(_folder.File("other", "checkpoints"));
        WrittenCheckpoint first = _checkpoints.Write(Samples.Snapshot(200), Samples.Facts());
        Directory.Delete(first.Path, recursive: true);
        var missing = Assert.Throws<CheckpointException>(() => other.LinkFrom(_checkpoints, first, Samples.Facts()));
        Assert.Equal(CheckpointFault.Missing, missing.Fault);
        Assert.Empty(Directory.GetFileSystemEntries(other.Root));
    }

    [Fact]
    public void Names_are_in_order_of_steps_and_epochs_and_leave_out_the_rest()
    {
        Assert.Empty(_checkpoints.ListNames());
        foreach ((int step, uint epoch) in new[] { (1_000_000, 1u), (200, 10u), (200, 9u), (0, 1u) })
        {
            _checkpoints.Write(Samples.Snapshot(step), Samples.Facts(epoch));
        }

        Directory.CreateDirectory(Path.Combine(_checkpoints.Root, "step-x"));
        Directory.CreateDirectory(Path.Combine(_checkpoints.Root, "step-0000200-e9"));
        Assert.Equal(
            ["step-000000-e1", "step-000200-e9", "step-000200-e10", "step-1000000-e1"],
            _checkpoints.ListNames()
        );
    }

    [Theory]
    [InlineData("..")]
    [InlineData("../step-000200-e8")]
    [InlineData("/step-000200-e8")]
    [InlineData("step-000200-e8/")]
    [InlineData("step-000200-e8\n")]
    [InlineData("step-200-e8")]
    [InlineData("step-000200-e08")]
    [InlineData("step-000200-e4294967296")]
    [InlineData("step-9999999999-e8")]
    [InlineData("step-٠٠٠٢٠٠-e8")]
    [InlineData("")]
    public void Other_spellings_are_not_names_of_checkpoints(string name) =>
        Assert.False(CheckpointName.TryParse(name, out _, out _));

    [Fact]
    public void Files_of_a_killed_writer_are_removed_and_those_of_a_running_one_are_not()
    {
        WrittenCheckpoint kept = _checkpoints.Write(Samples.Snapshot(200), Samples.Facts());
        string torn = Made($".writing-step-000400-e8-{Guid.NewGuid():N}", "weights.safetensors", "manifest.json");
        string empty = Made($".writing-step-000400-e8-{Guid.NewGuid():N}");
        string deleting = Made($".deleting-{Guid.NewGuid():N}", "manifest.json");
        string foreign = Made("notes", "todo.txt");
        string alive = Made(".writing-step-000600-e9-d", "weights.safetensors");
        File.WriteAllText(torn + ".lock", "");
        File.WriteAllText(foreign + ".lock", "");
        File.WriteAllText(torn[..^1] + "e.lock", "");
        using (DurableFiles.Create(alive + ".lock", FileOptions.DeleteOnClose))
        {
            _checkpoints.RemoveUnfinished();
        }

        Assert.Equal(
            [false, false, false, true, true, true],
            new[] { torn, empty, deleting, foreign, alive, kept.Path }.Select(Directory.Exists)
        );
        _checkpoints.RemoveUnfinished();
        Assert.Equal(
            [foreign, foreign + ".lock", kept.Path],
            Directory.GetFileSystemEntries(_checkpoints.Root).Order(StringComparer.Ordinal)
        );
    }

    [Fact]
    public void A_tensor_that_cannot_be_written_leaves_nothing_behind()
    {
        var unwritable = new TrainingSnapshot(
            200,
            Samples.Snapshot(1).Weights,
            [new TensorRecord("a", [2], new[] { 1f })]
        );
        Assert.Throws<ArgumentException>(() => _checkpoints.Write(unwritable, Samples.Facts()));
        Assert.Empty(Directory.GetFileSystemEntries(_checkpoints.Root));
    }

    [Fact]
    public void Many_writers_of_one_name_make_one_checkpoint()
    {
        WrittenCheckpoint[] written =
        [
            .. Enumerable
                .Range(0, 16)
                .AsParallel()
                .WithDegreeOfParallelism(8)
                .Select(_ => _checkpoints.Write(Samples.Snapshot(200), Samples.Facts())),
        ];
        Assert.Single(written.Select(one => one.ManifestSha256).Distinct());
        Assert.Equal([written[0].Path], Directory.GetFileSystemEntries(_checkpoints.Root));
        _checkpoints.Verify(written[0].Path, Samples.TrialHash, written[0].ManifestSha256);
    }

    public void Dispose() => _folder.Dispose();

    private string Made(string name, params string[] files)
    {
        string folder = Directory.CreateDirectory(Path.Combine(_checkpoints.Root, name)).FullName;
        foreach (string file in files)
        {
            File.WriteAllText(Path.Combine(folder, file), "half");
        }

        return folder;
    }
}
