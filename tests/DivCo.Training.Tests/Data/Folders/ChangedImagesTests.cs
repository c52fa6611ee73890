using DivCo.Images;
using DivCo.Tasks.Data;

namespace DivCo.Training.Tests.Data.Folders;

/// <summary>A process keeps the images that it has read. It must notice every change, and follow links.</summary>
public sealed class ChangedImagesTests : IDisposable
{
    private const int Size = 8;

    private readonly ImageTree _tree = new(),
        _store = new();

    public void Dispose()
    {
        _tree.Dispose();
        _store.Dispose();
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void An_image_that_is_replaced_by_one_of_equal_length_and_time_is_read_again(bool isLink)
    {
        // Decoders ignore the zeros after the end of a PNG.
        var first = Padded(seed: 1);
        var second = Padded(seed: 2);
        var file = (isLink ? _store : _tree).Add("a/1.png", first).File("a/1.png");
        var time = new DateTime(2020, 1, 1, 0, 0, 0, DateTimeKind.Utc);
        File.SetLastWriteTimeUtc(file, time);
        _tree.Add("a/2.png", 3, Size, Size);
        if (isLink)
        {
            File.CreateSymbolicLink(_tree.File("a/1.png"), file);
        }

        var before = Open();
        Assert.Same(before, Open());

        File.WriteAllBytes(file + ".new", second);
        File.SetLastWriteTimeUtc(file + ".new", time);
        File.Move(file + ".new", file, overwrite: true);
        Assert.NotEqual(before.Sha256, Open().Sha256);
    }

    [Fact]
    public void Links_to_folders_give_the_same_data_as_copies_even_if_they_form_a_cycle()
    {
        _store.Add("a/1.png", 1, Size, Size).Add("a/more/2.png", 2, Size, Size).Add("b/3.png", 3, Size, Size);
        _tree.Add("a/1.png", 1, Size, Size);
        var copies = DatasetCatalog.Open(
            _store.Request(DatasetKind.LabelledImages, Size) with
            {
                Patterns = new("{class}/**/*"),
            }
        );
        Directory.CreateSymbolicLink(_tree.File("a/more"), _store.File("a/more"));
        Directory.CreateSymbolicLink(_tree.File("b"), _store.File("b"));
        Directory.CreateSymbolicLink(_store.File("a/more/back"), _tree.File("a/more"));
        Directory.CreateSymbolicLink(_store.File("b/again"), _store.File("b"));
        Assert.Equal(copies.Sha256, Open().Sha256);
    }

    private Dataset Open() =>
        DatasetCatalog.Open(_tree.Request(DatasetKind.LabelledImages, Size) with { Patterns = new("{class}/**/*") });

    private byte[] Padded(int seed)
    {
        var bytes = File.ReadAllBytes(_store.Add("drawn.png", seed, Size, Size).File("drawn.png"));
        Array.Resize(ref bytes, 1000);
        return bytes;
    }
}
