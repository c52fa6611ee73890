using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Sweeps.Tests;

/// <summary>Tests that no name and no link in a stranger's sweep reaches the user's own files.</summary>
public sealed class FolderBoundsTests : IDisposable
{
    private readonly TemporaryFolder _root = new();
    private readonly SweepFolder _gift;
    private readonly SweepFolder _mine;

    public FolderBoundsTests()
    {
        _gift = new SweepFolder(Path.Combine(_root, "gift"));
        _mine = new SweepFolder(Path.Combine(_root, "mine"));
        Fill(_gift);
        Fill(_mine);
    }

    public void Dispose() => _root.Dispose();

    [Theory]
    [InlineData("")]
    [InlineData(".")]
    [InlineData("../mine")]
    [InlineData("trials/../../mine")]
    [InlineData("/etc")]
    [InlineData("a\0b")]
    public void A_text_cannot_leave_the_folder(string path)
    {
        Assert.Throws<OutsideFolderException>(() => _gift.Resolve(path));
        Assert.Throws<OutsideFolderException>(() => _gift.Resolve($"{_gift.Root}/../mine/{path}"));
    }

    [Fact]
    public void The_folder_itself_may_be_a_link_and_may_have_links_that_divco_does_not_use()
    {
        var linked = new SweepFolder(Directory.CreateSymbolicLink(Path.Combine(_root, "linked"), _gift.Root).FullName);
        Directory.CreateSymbolicLink(Path.Combine(_gift.GetTrial(0).Root, "my-notes"), _mine.Root);
        linked.GetTrial(0).CheckLinks();
        Assert.Equal(linked.Summary, linked.Resolve("sweep.json"));
        Assert.Equal("/absent/a", FolderBounds.Resolve("/", "/absent/a"));
    }

    [Theory]
    [InlineData("trials")]
    [InlineData("trials/0")]
    [InlineData("trials/0/deleted")]
    [InlineData("trials/0/metrics.jsonl")]
    [InlineData("trials/0/checkpoints")]
    [InlineData("trials/0/checkpoints/step-000004-e1")]
    [InlineData("trials/0/checkpoints/step-000004-e1/weights.safetensors")]
    [InlineData("trials/0/checkpoints/.writing-1.lock")]
    [InlineData("tensorboard")]
    [InlineData("tensorboard/0")]
    [InlineData("sources")]
    [InlineData("sources/4-abc")]
    public void A_link_is_named_and_no_deletion_follows_it(string place)
    {
        var link = Path.Combine(_gift.Root, place);
        Directory.Move(link, Path.Combine(_root, "replaced"));
        File.CreateSymbolicLink(link, Path.Combine(_mine.Root, place));
        var before = ListFiles(_mine.Root);

        var refusal = Assert.Throws<OutsideFolderException>(() => _gift.CheckLinks(place.Split('/')[0]));
        Assert.Mentions(refusal.Message, link, "link");

        var state = new TrainedState(4, 1, "cpu", IsInexact: false);
        var checkpoint = _gift.GetTrial(0).GetCheckpoint("step-000004-e1");
        Deletion.Delete(new OldCheckpoint(checkpoint, state, state with { Step = 8 }, IsKept: false));
        var failure = Record.Exception(() => _gift.DeleteTrials(new DeleteTrialsRequest { Trials = { 0 } }));
        Assert.True(failure is null or OutsideFolderException, $"{failure}");
        _gift.BeginDeletion();
        Assert.Empty(_gift.EndDeletion());
        Assert.Equal(before, ListFiles(_mine.Root));
    }

    private static void Fill(SweepFolder sweep)
    {
        string[] names =
        [
            "spec.yaml",
            "trials/0/deleted",
            "trials/0/metrics.jsonl",
            "trials/0/checkpoints/step-000004-e1/weights.safetensors",
            "trials/0/checkpoints/.writing-1.lock",
            "tensorboard/0/events.out.tfevents.1.divco",
            "sources/4-abc/weights.safetensors",
        ];
        foreach (var path in names.Select(name => Path.Combine(sweep.Root, name)))
        {
            Directory.CreateDirectory(Path.GetDirectoryName(path)!);
            File.WriteAllText(path, "content");
        }
    }

    private static List<string> ListFiles(string folder) =>
        [
            .. Directory
                .GetFiles(folder, "*", SearchOption.AllDirectories)
                .Order(StringComparer.Ordinal)
                .Select(file => $"{file} {File.ReadAllText(file)}"),
        ];
}
