using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Sweeps.Tests;

public sealed class DeletionTests : IDisposable
{
    private static readonly TrainedState _old = new(Step: 100, Epoch: 2, "cpu", IsInexact: false);

    private readonly TemporaryFolder _root = new();

    [Theory]
    [InlineData(110, 2u, "cpu", false, true)]
    [InlineData(100, 3u, "cpu", false, true)]
    [InlineData(110, 3u, "gpu", true, true)]
    [InlineData(100, 2u, "cpu", false, false)] // the checkpoint itself
    [InlineData(99, 3u, "cpu", false, false)] // the trial went back
    [InlineData(110, 1u, "cpu", false, false)] // a stale worker
    [InlineData(110, 3u, "gpu", false, false)]
    public void A_checkpoint_goes_only_after_a_later_one_of_its_training(
        int step,
        uint epoch,
        string hardware,
        bool isInexact,
        bool isDeleted
    )
    {
        var folder = Path.GetDirectoryName(Create("s/trials/0/checkpoints/step-000100-e2/weights.safetensors"))!;
        var later = new TrainedState(step, epoch, hardware, isInexact);
        Assert.False(Deletion.Delete(new OldCheckpoint(folder, _old, later, IsKept: true)).IsAllowed);
        Assert.False(Deletion.Delete(new OldCheckpoint(folder, _old, Later: null, IsKept: false)).IsAllowed);
        var dropped = new OldCheckpoint(folder, _old, later, IsKept: false) { Files = ["weights.safetensors"] };
        Assert.False(Deletion.Delete(dropped with { Files = ["manifest.json", "notes.txt"] }).IsAllowed);
        Deletion.Delete(dropped);
        Assert.Equal(isDeleted ? [] : [folder], Directory.GetFileSystemEntries(Path.GetDirectoryName(folder)!));
    }

    [Fact]
    public void Results_do_not_pass_as_working_files()
    {
        var weights = Create("results/step-000100-e2/weights.safetensors");
        Deletion.Delete(new WorkingFile(weights));
        Deletion.Delete(new WorkingFolder(Path.GetDirectoryName(weights)!));
        Deletion.Delete(new WorkingFolder(_root.File("results")));
        Assert.True(File.Exists(weights));
    }

    [Fact]
    public void Deleting_a_sweep_keeps_other_files_and_follows_no_link()
    {
        string[] others =
        [
            Create("elsewhere/step-000001.png"),
            Create("s/notes.txt"),
            Create("s/trials/0/checkpoints/step-000010-e1/mine.onnx"),
            Create("s/trials/0/samples/best.png"),
            Create("s/trials/cats/1.png"),
        ];
        Create("s/spec.yaml");
        Create("s/trials/0/checkpoints/step-000010-e1/weights.safetensors");
        Create("s/trials/1/checkpoints/step-000010-e1/manifest.json");
        Directory.CreateSymbolicLink(Path.Combine(_root, "s/trials/1/samples"), Path.Combine(_root, "elsewhere"));
        var folder = new SweepFolder(Path.Combine(_root, "s"));

        folder.BeginDeletion();
        Assert.True(folder.IsBeingDeleted);
        Assert.Equal(4, folder.EndDeletion().Count);
        Assert.Equal(others, Directory.GetFiles(_root, "*", SearchOption.AllDirectories).Order(StringComparer.Ordinal));
        Assert.False(Directory.Exists(Path.Combine(_root, "s/trials/1")));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Deleting_a_trial_counts_what_it_deletes_and_keeps_everything_else(bool onlyCheckpoints)
    {
        string[] others =
        [
            Create("elsewhere/step-000010-e1/weights.safetensors"),
            Create("s/sources/10-abc/weights.safetensors"),
            Create("s/trials/0/checkpoints/step-000010-e1/mine.onnx"),
            Create("s/trials/10/checkpoints/step-000010-e1/weights.safetensors"),
        ];
        string[] checkpoints =
        [
            Create("s/trials/0/checkpoints/step-000010-e1/weights.safetensors"),
            Create("s/trials/0/checkpoints/step-000020-e1/manifest.json"),
        ];
        string[] history =
        [
            Create("s/trials/0/metrics.jsonl"),
            Create(new TrialFolders("s/trials/0").FindStepCounts()),
            Create(new TrialFolders("s/trials/0").GetLedger("main")),
            Create("s/trials/1/samples/step-000010.png"),
        ];
        string[] gone = onlyCheckpoints ? checkpoints : [.. checkpoints, .. history];
        Array.ForEach(gone, file => File.WriteAllText(file, "12345"));
        Directory.CreateSymbolicLink(Path.Combine(_root, "s/trials/1/checkpoints"), Path.Combine(_root, "elsewhere"));
        var folder = new SweepFolder(Path.Combine(_root, "s"));
        var request = new DeleteTrialsRequest { Trials = { 0, 1 }, OnlyCheckpoints = onlyCheckpoints };

        Assert.Equal(5 * gone.Length, folder.DeleteTrials(new(request) { DryRun = true }).Bytes);
        Assert.False(folder.IsDeleted(0));
        Assert.Equal([others[2]], folder.DeleteTrials(request).KeptFiles);
        Assert.Equal((true, true, false), (folder.IsDeleted(0), folder.IsDeleted(1), folder.IsDeleted(10)));
        Assert.All([.. others, .. checkpoints, .. history], (string file) =>
            Assert.Equal(!gone.Contains(file), File.Exists(file))
        );

        folder.BeginDeletion();
        Assert.Equal([others[2]], folder.EndDeletion());
    }

    [Fact]
    public void A_sweep_takes_only_an_empty_folder_or_its_own()
    {
        var spec = new SweepSpec { Name = "one" };
        var folder = new SweepFolder(Path.Combine(_root, "s"));
        Assert.Null(folder.FindRefusal(spec));
        folder.WriteSpec(spec);
        Assert.Null(folder.FindRefusal(spec));
        Assert.NotNull(folder.FindRefusal(new SweepSpec { Name = "other" }));
        Assert.NotNull(new SweepFolder(Path.GetDirectoryName(Create("photos/.hidden"))!).FindRefusal(spec));
        Assert.NotNull(new SweepFolder(Create("file")).FindRefusal(spec));
    }

    public void Dispose() => _root.Dispose();

    private string Create(string name)
    {
        var path = Path.Combine(_root, name);
        Directory.CreateDirectory(Path.GetDirectoryName(path)!);
        File.WriteAllText(path, name);
        return path;
    }
}
