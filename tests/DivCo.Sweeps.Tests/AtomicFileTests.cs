using DivCo.Formats;

namespace DivCo.Sweeps.Tests;

public sealed class AtomicFileTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    private SweepFolder Sweep => new(_folder.Path);

    [Fact]
    public void A_failed_write_leaves_the_old_content_and_nothing_else()
    {
        AtomicFile.Write(Sweep.Summary, "old");
        Assert.Throws<IOException>(() => AtomicFile.Write(Sweep.Summary, file =>
            {
                file.Write("new"u8);
                Assert.Equal("old", File.ReadAllText(Sweep.Summary));
                throw new IOException("the disk is full");
            }));
        Assert.Throws<IOException>(() => AtomicFile.Write(Sweep.Summary, "new", overwrite: false));

        Assert.Equal([Sweep.Summary], Directory.GetFiles(Sweep.Root));
        Assert.Equal("old", File.ReadAllText(Sweep.Summary));
    }

    [Fact]
    public void The_file_of_a_killed_writer_is_no_result_and_goes_with_its_sweep()
    {
        var unfinished = "";
        AtomicFile.Write(Sweep.Summary, file => unfinished = file.Name);
        File.WriteAllText(unfinished, "half");

        Assert.Equal(
            [Sweep.Summary],
            Directory.GetFiles(Sweep.Root).Where(file => SweepFolder.IsResult(Path.GetFileName(file)))
        );
        Sweep.BeginDeletion();
        Assert.Empty(Directory.GetFiles(Sweep.Root));
    }

    [Fact]
    public void A_write_does_not_create_its_folder() =>
        Assert.Throws<DirectoryNotFoundException>(() => AtomicFile.Write(Sweep.GetTrial(0).Metrics, ""));

    public void Dispose() => _folder.Dispose();
}
