using System.Buffers;
using DivCo.Formats;
using DivCo.Images.Folders;
using DivCo.Sweeps.Settings;

namespace DivCo.Images.Packs;

/// <summary>The samples of a data set, as training reads them. A sample that the pack can't deliver intact comes from the source. Thread-safe.</summary>
/// <param name="pack">Null if the cache couldn't take the pack.</param>
/// <param name="source">Null for an upload, which has no source files.</param>
internal sealed class PackedImages(
    DatasetRequest request,
    PackIndex index,
    Pack? pack,
    SourceFacts facts,
    CachedSource? source
)
{
    private readonly Lazy<Func<int, byte[]>> _fromSource = new(
        () => source!.Reopen(facts, index),
        LazyThreadSafetyMode.PublicationOnly
    );

    public DatasetRequest Request => request;

    /// <summary>The name of each sample, unless the samples come from a folder on this machine. Null if they have only their numbers.</summary>
    public IReadOnlyList<string>? RowNames { get; init; }

    public PackIndex Index => index;

    public SourceFacts Facts => facts;

    /// <summary>Null if the cache couldn't take the pack.</summary>
    public string? PackPath => pack?.Path;

    public ImageForm Form { get; } = ImageForm.For(request, facts.Report?.Crop ?? false, index.Description.Parts);

    /// <inheritdoc cref="Dataset.Preparation"/>
    public ImagePreparation? Preparation
    {
        get
        {
            var formats = Form.Formats.Select(format => format.IsPhoto ? null : format).ToList();
            var height = (Form.Size ?? request.ImageSize).Height;
            return facts.Report is not null
                ? new(height, Form.Crop, formats[^1], formats.Count == 2 ? formats[0] : null)
                {
                    Reader = request.Reader,
                }
                : null;
        }
    }

    /// <summary>Hash of the pack, and of the cropping, which changes what training gets from it.</summary>
    public string PixelsSha256 => $"{Digest.Of($"{index.Sha256} crop={Form.Crop}")}";

    /// <inheritdoc cref="Dataset.Warning"/>
    public string? Warning { get; set; }

    private CachedSource? Source => source;

    public Dataset ToDataset() =>
        index.Description.Kind switch
        {
            DatasetKind.ImagePairs => new Pairs(this),
            DatasetKind.ImageDomains => new Domains(this),
            DatasetKind.LabelledImages => new Labelled(this),
        };

    /// <summary>Returns the name of a sample: its file below the data set's folder. Null if it has none.</summary>
    public string? FindFile(int number) =>
        source?.FindFile(facts, number) ?? (RowNames is null ? null : CleanName(RowNames[number]));

    /// <summary>Lists the samples in the order of their hashes, so the first ones are a fair choice. Reads each file when its turn comes.</summary>
    public IEnumerable<ImageIdentity> ListImages()
    {
        var files = (source as FolderSource)?.FindUsable(facts.Skipped);
        foreach (var (number, row) in index.Rows.Index().OrderBy(one => one.Item.Sha256.First))
        {
            var ofFile = files is null ? null : EqualFiles.Hash(files[number]);
            string[] hashes = ofFile is null ? [$"{row.Sha256}"] : [$"{row.Sha256}", ofFile];
            yield return new(FindFile(number) ?? $"example {number}", hashes);
        }
    }

    /// <summary>Returns an upload's name for a sample as one line, which is short enough for messages. The upload may come from a stranger.</summary>
    private static string CleanName(string name)
    {
        const int MaxLength = 200;
        var end = name.Length <= MaxLength ? name : $"...{name[^MaxLength..]}";
        return end.ReplaceLineEndings(" ");
    }

    /// <summary>Returns each sample of <paramref name="other"/> that is also one of these, with the number of the first such sample here.</summary>
    public IEnumerable<(int Other, int Own)> FindEqualSamples(PackedImages other)
    {
        // Equal files give other samples if the two splits are resized differently.
        if (Form.Size != other.Form.Size && (source, other.Source) is (FolderSource own, FolderSource theirs))
        {
            return EqualFiles.Find(own.FindUsable(facts.Skipped), theirs.FindUsable(other.Facts.Skipped));
        }

        var wanted = other.Index.Rows.Select(row => row.Sha256).ToHashSet();
        Dictionary<Digest, int> first = [];
        foreach (var (number, row) in index.Rows.Index().Where(row => wanted.Contains(row.Item.Sha256)))
        {
            first.TryAdd(row.Sha256, number);
        }

        return from row in other.Index.Rows.Index()
            where first.ContainsKey(row.Item.Sha256)
            select (row.Index, first[row.Item.Sha256]);
    }

    /// <summary>Copies a sample, cropped to the model's size, as values in [-1, 1].</summary>
    /// <param name="first">Gets the sample's first image.</param>
    /// <param name="second">Gets the second image of a pair. Empty for other samples.</param>
    /// <exception cref="DatasetException">Neither the pack nor its source has the sample any more.</exception>
    private void Copy(int number, Augmentation augmentation, Span<float> first, Span<float> second = default)
    {
        var row = index.Rows[number];
        var length = (int)index.Description.BytesOf(row);
        var buffer = ArrayPool<byte>.Shared.Rent(length);
        Read(number, buffer.AsSpan(0, length));
        for (var part = 0; part < Form.Formats.Count; part++)
        {
            var image = Slice(buffer, number, part);
            var values = part == 0 ? first : second;
            var size = request.ImageSize;
            image = (Form.Size ?? row.Size) == row.Size ? image.Extend(size) : Form.Prepare(image, part);
            image.CopyTo(values, augmentation.Window(image.Size, size));
            Augmentation.Mirror(request.Flip && augmentation.Flip ? values : [], size.Width);
        }

        ArrayPool<byte>.Shared.Return(buffer);
    }

    /// <summary>Returns one image of a sample, whose bytes it shares.</summary>
    private Pixels Slice(byte[] sample, int number, int part)
    {
        var image = index.Description.Slice(sample, index.Rows[number], part);
        return image.IsValid()
            ? image
            : throw new DatasetException(
                $"dataset.path: {pack?.Path} is invalid: sample {number} has an unknown label."
            );
    }

    /// <summary>Copies the bytes of a sample.</summary>
    /// <exception cref="DatasetException">Neither the pack nor its source has the sample any more.</exception>
    public void Read(int number, Span<byte> levels)
    {
        var row = index.Rows[number];
        if (pack?.TryRead(row, levels) == true)
        {
            return;
        }

        var sample = source is not null
            ? _fromSource.Value(number)
            : throw new DatasetException(
                $"dataset.path: {pack!.Path} is damaged: sample {number} is missing or doesn't match its checksum; {StoredFileException.Remedy}."
            );
        sample.CopyTo(levels);
        if (pack is not null)
        {
            Warning = $"{pack.Path} is damaged; its missing images are read from their files again, and written back";
            CacheFolder.Try(() => pack.Repair(row, sample));
        }
    }

    private sealed class Labelled(PackedImages images)
        : LabelledImages(images.Request.Name, images.Request.Channels, images.Request.ImageSize, images.Facts.Sha256)
    {
        public override int Count => images.Index.Rows.Length;

        public override IReadOnlyList<string> ClassNames => images.Index.Description.Names;

        private protected override PackedImages Packed => images;

        public override int Label(int index)
        {
            CheckIndex(index);
            return images.Index.Rows[index].Label;
        }

        private protected override void Copy(int index, Augmentation augmentation, Span<float> chw) =>
            images.Copy(index, augmentation, chw);
    }

    private sealed class Pairs(PackedImages images)
        : ImagePairs(images.Request.Name, images.Request.Channels, images.Request.ImageSize, images.Facts.Sha256)
    {
        public override int Count => images.Index.Rows.Length;

        public override int InputChannels => images.Request.InputChannels;

        private protected override PackedImages Packed => images;

        private protected override void Copy(
            int index,
            Augmentation augmentation,
            Span<float> input,
            Span<float> target
        ) => images.Copy(index, augmentation, input, target);
    }

    private sealed class Domains(PackedImages images)
        : ImageDomains(images.Request.Name, images.Request.Channels, images.Request.ImageSize, images.Facts.Sha256)
    {
        private readonly int[][] _samples = [images.Index.FindSamples(0), images.Index.FindSamples(1)];

        public override int CountA => _samples[0].Length;

        public override int CountB => _samples[1].Length;

        public override IReadOnlyList<string> DomainNames => images.Index.Description.Names;

        private protected override PackedImages Packed => images;

        internal override string NameRow(int stream, int index) =>
            FindFile(stream, index) ?? $"example {index} of {DomainNames[stream]}";

        internal override string? FindFile(int stream, int index) => images.FindFile(_samples[stream][index]);

        private protected override void Copy(int domain, int index, Augmentation augmentation, Span<float> chw) =>
            images.Copy(_samples[domain][index], augmentation, chw);
    }
}
