using System.Runtime.InteropServices;
using System.Security.Cryptography;
using System.Text;
using DivCo.Formats;
using DivCo.Images.Packs;

namespace DivCo.Images.Folders;

/// <summary>
/// The training or test images of a folder. Every file is read before training, so that all problems are reported together. The result doesn't
/// depend on the number of threads, or on what the cache had.
/// </summary>
internal sealed class FolderSource : CachedSource
{
    private readonly FolderTree _root;
    private readonly FolderLayout _layout;
    private readonly ImageFile[] _files;
    private readonly ImageForm _form;

    /// <summary>The training images, which decide the classes and the cropping of test images too.</summary>
    private readonly FolderLayout _training;

    private UInt128[]? _stamps;
    private string? _fingerprint;
    private long? _bytes;

    /// <exception cref="DatasetException">The folder doesn't fit the task or the settings.</exception>
    public FolderSource(FolderTree root, DatasetRequest request)
        : base(request)
    {
        _root = root;
        _layout = FolderLayout.Read(root, request);
        _training =
            request.Split == Split.Train ? _layout : FolderLayout.Read(root, request with { Split = Split.Train });
        _files = [.. _layout.Files];
        if (_files.Length > ImageLimits.MaxImages)
        {
            throw new DatasetException(
                $"dataset.path: {root.Path} has {_files.Length} images; use at most {ImageLimits.MaxImages}."
            );
        }

        var kind = request.Kind ?? DatasetKind.LabelledImages;
        var isPairs = kind == DatasetKind.ImagePairs;
        if (isPairs && _files[0].Target is not null)
        {
            PairScales.RequireOne(root.Path, _training.Parts[0].Files, request.Reader);
        }

        _form = ImageForm.For(request, crop: false) with { IsSideBySide = isPairs && _files[0].Target is null };
        var names = _training.Parts.Select(part => part.Name).ToList();
        Description = new(kind, isPairs ? [] : names, _form.Formats);
    }

    public override PackDescription Description { get; }

    public override string ReadFingerprint() =>
        _fingerprint ??= Hash(ReadStamps()) + (_training == _layout ? "" : Hash(Stamp(_training)));

    public override string Title =>
        $"{_root.Path}, {Request.Split.ToString().ToLowerInvariant()}, {DatasetKinds.TaskOf(Description.Kind)}, {_form}"
        + Request.Crop switch
        {
            true => ", crop: center",
            false => ", crop: none",
            null => "",
        }
        + string.Concat(Request.Patterns.List().Select(setting => $", {setting.Field}: {setting.Value}"))
        + (Request.Validation > 0 ? $", validation: {Request.Validation}" : "")
        + (Request.HoldsOut ? ", hold_out" : "")
        + (Request.HasFirstSplit ? "" : $", split_version: {Request.SplitVersion}");

    public override long Bytes =>
        _bytes ??= _form.Size is { } size
            ? _files.Length * Description.BytesOf(size)
            : ImageScan
                .InParallel("checking sizes", _files.Length, perCore: 64, number => ReadSize(_files[number].Path))
                .Sum(own => Description.BytesOf(SizeOfPart(own)));

    private ImageSize ReadSize(string? path) => ImageScan.ReadSize(path, Request.Reader);

    private UInt128[] ReadStamps() => _stamps ??= Stamp(_layout);

    /// <summary>Adds the test images and the unused files to the report on training images.</summary>
    public FolderReport AddOtherFiles(FolderReport report)
    {
        var test = FolderLayout.FindTest(_root, Request);
        return report with
        {
            HeldBack = test?.Files.Count() ?? 0,
            Copies = [.. _layout.Copies.Select(file => _root.NameOf(file.Path))],
            LeftOut = IgnoredFiles.Find(_root, test is null ? [_layout] : [_layout, test]),
        };
    }

    /// <summary>Measures the values that some of the files have, for each image of a sample.</summary>
    /// <inheritdoc cref="ValueSurvey.Create"/>
    public ValueSurvey[] Survey(bool isComplete = false) =>
        ValueSurvey.Create(_form.Formats, _files.Length, isComplete, (number, part) =>
        {
            var path = part == 0 ? _files[number].Path : _files[number].Target ?? _files[number].Path;
            var bytes = ImageScan.ReadBytes(path, Request.Reader);
            var image = ImageDecoder.DecodeExactly(bytes, keepsAlpha: true, keepsIndices: true, Request.Reader);
            var width = SizeOfPart(image.Size).Width;
            return image.Window(new(_form.HalfOf(part) * (image.Width - width), 0, width, image.Height));
        });

    public override Func<int, byte[]> Reopen(SourceFacts facts, PackIndex index)
    {
        var files = FindUsable(facts.Skipped);
        var form = _form with { Crop = facts.Report!.Crop };
        return number =>
            ImageScan.Read(files[number], form) switch
            {
                { Fault: { } fault } => throw new DatasetException($"{fault}"),
                var same when same.Image.Row.Sha256 == index.Rows[number].Sha256 => same.Levels,
                _ => throw new DatasetException(
                    $"{string.Join(" or ", files[number].Paths)} has changed since the data set was opened; restore the original file"
                ),
            };
    }

    public override string FindFile(SourceFacts facts, int number)
    {
        // The skipped files are in the order of their numbers.
        var position = facts.Skipped.Aggregate(number, (at, skipped) => skipped.Number <= at ? at + 1 : at);
        return _root.NameOf(_files[position].Path);
    }

    /// <summary>Returns the files of the pack's samples.</summary>
    public ImageFile[] FindUsable(IReadOnlyList<SkippedFile> skipped)
    {
        var numbers = skipped.Select(file => file.Number).ToHashSet();
        return [.. _files.Where((_, number) => !numbers.Contains(number))];
    }

    /// <summary>Also tries the skipped files again, because an error of the disk or the network may have gone.</summary>
    protected override bool IsCurrent(CacheEntry entry) =>
        base.IsCurrent(entry)
        && entry.Facts.Skipped.All(file => ImageScan.Read(_files[file.Number], _form).Fault is not null);

    /// <exception cref="DatasetException">Too many files are unusable, one has 16 bits, or a class or domain has no usable file. The message names some.</exception>
    protected override SourceFacts WriteTo(PackWriter writer)
    {
        using var journal = new ScanJournal(writer);
        var stamps = ReadStamps();
        var form = _form with { Crop = Request.Crop ?? DifferInSize(journal) };
        var labels = Description.Names.Index().ToDictionary(name => name.Item, name => name.Index);
        int[] labelOfFile =
        [
            .. _layout.Parts.SelectMany(part =>
                Enumerable.Repeat(labels.GetValueOrDefault(part.Name), part.Files.Count)
            ),
        ];

        var images = new List<ScannedImage>(_files.Length);
        var skipped = new List<SkippedFile>();
        var perCore = form.Size is null ? 2 : 16; // images of their original size may be large
        foreach (var (number, result) in ImageScan.InParallel("reading images", _files.Length, perCore, Read).Index())
        {
            if (result.Fault is { } fault)
            {
                skipped.Add(new SkippedFile(number, _root.NameOf(fault.Name), fault.Fault));
                continue;
            }

            var row = writer.Append(result.Image.Row, labelOfFile[number], result.Levels);
            images.Add(result.Image with { Row = row, Stamp = stamps[number] });
            journal.Append(images[^1]);
        }

        var facts = Summarise(images, skipped, form, labels);
        ReadingScope.Report("");

        // Fail before the previous pack is replaced. The files may be on a disk that is gone, and that pack may be their only copy.
        List<string> emptied =
        [
            .. facts.Report!.Folders.Where(folder => folder.Value == 0).Select(folder => folder.Key),
        ];
        if (
            skipped.Count > Math.Max(1, _files.Length / ImageLimits.FilesPerSkipped)
            || skipped.Exists(file => file.Fault == ImageDecoder.TooManyBits)
            || emptied.Count > 0
        )
        {
            var consequence = emptied.Count > 0 ? $", which leaves no image in {CountText.List(emptied)}" : "";
            throw new DatasetException(
                $"dataset.path: {_root.Path}: {skipped.Count} of {CountText.Format(_files.Length, "file")} cannot be used{consequence} (repair, convert or remove them): {Named(skipped)}"
            );
        }

        journal.KeepOnly(images);
        return facts;

        ScanResult Read(int number) =>
            Recover(journal.Find(stamps[number]))
            ?? ImageScan.Read(_files[number], form, (sha256, target) => Recover(journal.Find(sha256, target)));

        ScanResult? Recover(ScannedImage? known) =>
            known is { } image
            && image.Crop == form.Crop
            && writer.Recover(image.Row, (int)Description.BytesOf(image.Row.Size)) is { } levels
                ? new ScanResult(image, levels)
                : null;
    }

    /// <summary>Returns a hash for each image or pair, which changes if a file is moved or written.</summary>
    private static UInt128[] Stamp(FolderLayout layout) =>
        FolderSnapshot.GetOrRead(layout, () => Stamp([.. layout.Files]));

    private static UInt128[] Stamp(ImageFile[] files)
    {
        var stamper = new FileStamps();
        UInt128[] stamps =
        [
            .. ImageScan.InParallel("checking files", files.Length, perCore: 512, number =>
                stamper.Compute(files[number])
            ),
        ];
        ReadingScope.Report("");
        return stamps;
    }

    private static string Hash(UInt128[] stamps) => $"{Digest.Of(MemoryMarshal.AsBytes(stamps.AsSpan()))}";

    private static string Named(List<SkippedFile> faulty)
    {
        const int MostNamed = 100;
        var sorted = faulty.OrderBy(file => file.Name, StringComparer.Ordinal).ToList();
        return faulty.Count > ImageLimits.NamedFiles && faulty.DistinctBy(file => file.Fault).Count() == 1
            ? $"each {faulty[0].Fault}; they are {CountText.List(sorted.ConvertAll(file => file.Name), MostNamed)}"
            : CountText.List(sorted.ConvertAll(file => $"{file}"), MostNamed);
    }

    /// <summary>
    /// Returns true if the training images differ in size, ignoring files that aren't images. If inputs and targets are separate files, inputs are
    /// compared only with inputs, and targets only with targets.
    /// </summary>
    private bool DifferInSize(ScanJournal journal)
    {
        ImageFile[] files = [.. _training.Files];
        HashSet<ImageSize> inputs = [default], // the size of files that aren't images
            targets = [default];
        foreach (var (input, target) in ImageScan.InParallel("checking sizes", files.Length, perCore: 64, Measure))
        {
            inputs.Add(input);
            targets.Add(target);
            if (Math.Max(inputs.Count, targets.Count) > 2)
            {
                return true;
            }
        }

        return false;

        (ImageSize, ImageSize) Measure(int number) =>
            _training == _layout && journal.Find(ReadStamps()[number]) is { } known
                ? (known.Size, known.TargetSize)
                : (ReadSize(files[number].Path), ReadSize(files[number].Target));
    }

    /// <summary>Returns the size of one image in a file of this size.</summary>
    private ImageSize SizeOfPart(ImageSize file) =>
        _form.IsSideBySide ? file with { Width = (file.Width + 1) / 2 } : file;

    private SourceFacts Summarise(
        List<ScannedImage> images,
        List<SkippedFile> skipped,
        ImageForm form,
        Dictionary<string, int> labels
    )
    {
        var counts = images.CountBy(image => image.Row.Label).ToDictionary();
        var report = new FolderReport(
            [
                .. _layout.Parts.Select(part =>
                    KeyValuePair.Create(part.Place, counts.GetValueOrDefault(labels.GetValueOrDefault(part.Name)))
                ),
            ],
            FolderReport.CountSizes(images.Select(image => image.Size)),
            images.Count(image => image.IsConverted),
            form.Crop,
            [.. skipped.Select(file => $"{file}")]
        )
        {
            Names = [.. _layout.Parts.Select(part => part.Name)],
            Transparent = images.Count(image => image.IsTransparent),
            Animated = images.Count(image => image.IsAnimated),
            Squeezed = images.Count(image =>
                form.IsSqueezed(SizeOfPart(image.Size)) || form.IsSqueezed(image.TargetSize)
            ),
            Unseen = images.Select(image => form.MeasureUnseen(SizeOfPart(image.Size))).DefaultIfEmpty().Average(),
            Narrow = form.IsSideBySide ? images.Count(image => image.Size.Width <= image.Size.Height) : 0,
            IsSideBySide = form.IsSideBySide,
            Values = Request.Split == Split.Train ? Survey() : [],
        };

        var usable = FindUsable(skipped);
        var kind = Description.Kind switch
        {
            DatasetKind.ImagePairs when form.IsInputRight => "pairs BtoA",
            DatasetKind.ImagePairs => form.IsSideBySide ? "pairs" : "pairs of files",
            DatasetKind.ImageDomains => "domains",
            DatasetKind.LabelledImages => "classes",
        };
        return new SourceFacts(
            Identify(kind, usable, images),
            [.. usable.Take(1).Concat(usable.TakeLast(1)).SelectMany(file => file.Paths)]
        )
        {
            Report = report,
            Skipped = skipped,
        };
    }

    /// <summary>Returns the SHA-256 over the names and contents of the files, in order. The location of the folder has no effect.</summary>
    private string Identify(string kind, ImageFile[] files, List<ScannedImage> images)
    {
        using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        hash.AppendData(Encoding.UTF8.GetBytes($"{ImageFolder.DatasetName} {kind}\n"));
        foreach (var (file, image) in files.Zip(images))
        {
            var line = file.Target is null
                ? $"{image.Sha256}  {_root.NameOf(file.Path)}\n"
                : $"{image.Sha256}{image.TargetSha256}  {_root.NameOf(file.Path)}  {_root.NameOf(file.Target)}\n";

            // With the user's own patterns, a file's name alone doesn't decide its class or domain.
            var label = Request.Patterns.HasPatterns && Description.Names.Count > 0 ? $"{image.Row.Label} " : "";
            hash.AppendData(Encoding.UTF8.GetBytes(label + Request.Reader.Normalize(line)));
        }

        return Convert.ToHexStringLower(hash.GetHashAndReset());
    }
}
