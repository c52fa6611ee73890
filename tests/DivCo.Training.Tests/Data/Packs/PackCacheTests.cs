using DivCo.Formats;
using DivCo.Images;
using DivCo.Images.Folders;
using DivCo.Training.Tests.Data.Folders;

namespace DivCo.Training.Tests.Data.Packs;

/// <summary>Packs of a folder in the cache. Whatever happens to them, training gets the pixels of the files.</summary>
public sealed class PackCacheTests : IDisposable
{
    private const int Size = 32,
        Count = 6,
        SampleBytes = 3 * Size * Size;

    private readonly ImageTree _tree = new();
    private readonly TemporaryFolder _cache = new();

    public PackCacheTests()
    {
        for (var i = 0; i < Count; i++)
        {
            _tree.Add($"a/{i}.png", i, Size, Size);
        }
    }

    private DatasetRequest Request => _tree.Request(DatasetKind.LabelledImages, Size) with { Cache = _cache.Path };

    private string Pack => Assert.Single(Files("*.pack"));

    public void Dispose()
    {
        _tree.Dispose();
        _cache.Dispose();
    }

    [Fact]
    public void A_second_reader_maps_the_pack_and_has_the_same_report_and_identity()
    {
        _tree.Add("a/broken.png", [1]);
        var (first, report) = FolderReport.Open(Request);
        var written = FileVersion.Of(Pack);
        var reports = new List<string>();
        using var scope = new ReadingScope(reports.Add, TimeSpan.Zero);
        var (second, again) = FolderReport.Open(Request);

        Assert.DoesNotContain(reports, text => text.StartsWith("reading", StringComparison.Ordinal));
        Assert.Equal((written, first.Sha256, null), (FileVersion.Of(Pack), second.Sha256, second.Warning));
        Assert.Equivalent(report, again, strict: true);
        Assert.Contains(Pack, File.ReadAllText("/proc/self/maps"), StringComparison.Ordinal);
        AssertIntact((LabelledImages)second);
    }

    [Fact]
    public void Only_changed_files_are_decoded_again_and_the_outdated_pack_is_deleted()
    {
        Open();
        foreach (var sample in Enumerable.Range(0, Count))
        {
            Mark(Pack, sample);
        }

        _tree.Add("a/1.png", 41, Size, Size).Add("a/6.png", 6, Size, Size);
        File.SetLastWriteTimeUtc(_tree.File("a/2.png"), DateTime.UnixEpoch);
        File.Move(_tree.File("a/3.png"), _tree.File("a/3-renamed.png"));
        var images = Open();
        int[] seeds = [0, 41, 2, 3, 4, 5, 6];
        Assert.Equal([1, 6], Enumerable.Range(0, 7).Where(i => Read(images, i).SequenceEqual(Expected(seeds[i]))));
        Assert.Single(Files("*.pack"));

        using var empty = new TemporaryFolder();
        Assert.Equal(Open(Request with { Cache = empty.Path }).Sha256, images.Sha256);
    }

    [Fact]
    public void An_image_of_another_size_changes_the_cropping_of_all()
    {
        Directory.Delete(_tree.File("a"), recursive: true);
        _tree.Add("a/0.png", 0, Size + 8, Size);
        Assert.False(Open().Preparation!.Crop);
        _tree.Add("a/1.png", 1, Size, Size);
        Assert.Equal(Expected(0, left: 4), Read(Open(), 0));
    }

    [Fact]
    public void A_cancelled_reader_leaves_its_work_to_the_next()
    {
        Interrupt();
        Assert.Empty(Files("*.pack"));
        Mark(Assert.Single(Files("*.unfinished")), 0);
        File.AppendAllText(Assert.Single(Files("*.journal")), "half a record");
        var images = Open();
        Assert.NotEqual(Expected(0), Read(images, 0));
        Assert.Equal(Expected(5), Read(images, images.Count - 1));
        Assert.Empty(Files("*.unfinished"));
    }

    [Theory]
    [InlineData("*.pack")]
    [InlineData("*.entry")]
    [InlineData("*.journal")]
    public void No_damaged_byte_of_the_cache_reaches_the_training(string pattern)
    {
        var sha256 = Open().Sha256;
        var whole = File.ReadAllBytes(Pack);
        var length = new FileInfo(Files(pattern)[0]).Length;
        foreach (var fromEnd in (int[])[2, 30, 50, 60, 150, 300, (int)length])
        {
            Flip(Files(pattern)[0], length - fromEnd, 1);
            if (pattern == "*.journal")
            {
                File.Delete(Files("*.entry")[0]); // only a rebuild reads the journal
            }

            var images = Open();
            AssertIntact(images);
            Assert.Equal(sha256, images.Sha256);
            Assert.Equal(whole, File.ReadAllBytes(Pack));
        }
    }

    [Theory]
    [InlineData(0)]
    [InlineData((2 * SampleBytes) + 100)]
    public void A_pack_that_is_cut_off_while_it_is_mapped_is_repaired_with_a_warning(int length)
    {
        var images = Open();
        var whole = File.ReadAllBytes(Pack);
        AssertIntact(images);
        using (var file = new FileStream(Pack, FileMode.Open, FileAccess.Write, FileShare.ReadWrite))
        {
            file.SetLength(length);
        }

        AssertIntact(images);
        Assert.Mentions(images.Warning, Pack);
        Assert.Equal(whole[..(Count * SampleBytes)], File.ReadAllBytes(Pack));
        Open();
        Assert.Equal(whole, File.ReadAllBytes(Pack));
    }

    [Fact]
    public void A_damaged_image_whose_file_has_changed_is_an_error()
    {
        var images = Open();
        Flip(Pack, SampleBytes, 1);
        _tree.Add("a/1.png", 41, Size, Size).Add("a/2.png", 42, Size, Size);
        Assert.Mentions(Assert.Throws<DatasetException>(() => Read(images, 1)).Message, _tree.File("a/1.png"));
        Assert.Equal(Expected(2), Read(images, 2));
    }

    [Fact]
    public void Without_a_writable_cache_the_files_are_read_with_a_warning()
    {
        var images = Open(Request with { Cache = "/proc/cache" });
        AssertIntact(images);
        Assert.Mentions(images.Warning, "/proc/cache", "images a second", "DIVCO_CACHE");
        Assert.Equal(Open().Sha256, images.Sha256);
    }

    [Fact]
    public void If_the_disk_fills_the_unfinished_pack_is_deleted_and_the_files_are_read()
    {
        Interrupt();
        var unfinished = Assert.Single(Files("*.unfinished"));
        File.Delete(unfinished);
        File.CreateSymbolicLink(unfinished, "/dev/full");
        var images = Open();
        Assert.Equal(Expected(5), Read(images, images.Count - 1));
        Assert.Mentions(images.Warning, "No space left");
        Assert.Empty(Files("*.unfinished").Concat(Files("*.pack")));
        Assert.Null(Open().Warning);
    }

    [Fact]
    public async Task A_second_reader_waits_for_the_first_and_shows_its_progress()
    {
        Interrupt();
        File.WriteAllText(Path.ChangeExtension(Files("*.lock")[0], "progress"), "3 of 7");
        var shown = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        Task<LabelledImages> second;
        using (File.Open(Files("*.lock")[0], FileMode.Open, FileAccess.Write, FileShare.None))
        {
            using var scope = new ReadingScope(text => _ = text == "3 of 7" && shown.TrySetResult(), TimeSpan.Zero);
            second = Task.Run(() => Open());
            await shown.Task.WaitAsync(TimeSpan.FromMinutes(1), TestContext.Current.CancellationToken);
            CacheContents.Clear(_cache.Path);
            Assert.Equal((false, 1), (second.IsCompleted, Files("*.unfinished").Length));
        }

        AssertIntact(await second);
    }

    [Fact]
    public void Clearing_keeps_packs_without_source_files_and_files_of_others()
    {
        var images = Open();
        using var gone = new ImageTree().Add("a/1.png", 9, Size, Size);
        var cached = Pack;
        Open(Request with { Path = gone.Root });
        Directory.Delete(gone.File("a"), recursive: true);
        File.Copy(cached, _cache.File("packs", $"{new string('0', 64)}.pack"));
        Directory.CreateDirectory(_cache.File("features"));
        File.WriteAllText(_cache.File("features", $"{new string('1', 32)}.safetensors"), "features");
        File.WriteAllText(_cache.File("features", "notes.txt"), "mine");
        var data = Files("*.pack").Except([cached]).Order().ToList();

        CacheContents.Clear(_cache.Path);
        Assert.Equal(data, Files("*.pack").Order());
        Assert.Equal(data, CacheContents.List(_cache.Path).Where(item => item.IsData).Select(item => item.Path));
        Assert.Single(Files("*.entry"));
        Assert.Equal([_cache.File("features", "notes.txt")], Directory.GetFiles(_cache.File("features")));
        AssertIntact(images);
    }

    [Fact]
    public void A_pack_survives_while_the_targets_of_its_links_are_gone()
    {
        Directory.Move(_tree.File("a"), _tree.File(".disk"));
        Directory.CreateDirectory(_tree.File("a"));
        for (var i = 0; i < Count; i++)
        {
            File.CreateSymbolicLink(_tree.File($"a/{i}.png"), _tree.File($".disk/{i}.png"));
        }

        Open();
        var whole = File.ReadAllBytes(Pack);
        Directory.Delete(_tree.File(".disk"), recursive: true);
        Assert.Throws<DatasetException>(() => Open());
        CacheContents.Clear(_cache.Path);
        Assert.Equal(whole, File.ReadAllBytes(Pack));
    }

    [Fact]
    public void Every_level_gets_the_correctly_rounded_value()
    {
        byte[] levels = [.. Enumerable.Range(0, 10_007).Select(i => (byte)i)];
        var values = new float[levels.Length];
        PixelValues.Scale(levels, values);
        Assert.Equal(levels.Select(level => (float)((level / 127.5) - 1)), values);
    }

    private static float[] Expected(int seed, int left = 0) =>
        [
            .. from channel in Enumerable.Range(0, 3)
            from y in Enumerable.Range(0, Size)
            from x in Enumerable.Range(left, Size)
            select (float)((ImageTree.Level(seed, channel, x, y) / 127.5) - 1),
        ];

    private static float[] Read(LabelledImages images, int index)
    {
        var image = new float[images.ImageLength];
        images.CopyImage(index, image);
        return image;
    }

    private static void AssertIntact(LabelledImages images) =>
        Assert.All(Enumerable.Range(0, Count), i => Assert.True(Expected(i).SequenceEqual(Read(images, i))));

    /// <summary>
    /// Changes a sample by the polynomial of CRC-32, the one kind of change that keeps its checksum. If the change shows up later, the sample was
    /// copied and not decoded again.
    /// </summary>
    private static void Mark(string pack, int sample) => Flip(pack, sample * SampleBytes, 0x41, 0x06, 0x71, 0xDB, 0x01);

    private static void Flip(string path, long offset, params byte[] bits)
    {
        using var file = File.OpenHandle(path, FileMode.Open, FileAccess.ReadWrite, FileShare.ReadWrite);
        var bytes = new byte[bits.Length];
        RandomAccess.Read(file, bytes, offset);
        RandomAccess.Write(file, bytes.Zip(bits, (one, other) => (byte)(one ^ other)).ToArray(), offset);
    }

    /// <summary>Opens the folder as a new process would, which has nothing in its memory.</summary>
    private LabelledImages Open(DatasetRequest? request = null) =>
        (LabelledImages)ImageFolder.Find(request ?? Request).Open().ToDataset();

    private string[] Files(string pattern) => Directory.GetFiles(_cache.File("packs"), pattern);

    /// <summary>Adds copies of the last image, and cancels the reading at its second report.</summary>
    private void Interrupt()
    {
        for (var i = 0; i < 40 * Environment.ProcessorCount; i++)
        {
            File.Copy(_tree.File("a/5.png"), _tree.File($"a/copy-{i}.png"));
        }

        using var cancel = new CancellationTokenSource();
        using var scope = new ReadingScope(CancelWhenReading, TimeSpan.Zero, cancel.Token);
        Assert.Throws<OperationCanceledException>(() => Open());

        void CancelWhenReading(string text)
        {
            if (text.StartsWith("reading", StringComparison.Ordinal))
            {
                cancel.Cancel();
            }
        }
    }
}
