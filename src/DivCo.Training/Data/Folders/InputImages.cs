using DivCo.Training.Config;

namespace DivCo.Training.Data.Folders;

/// <summary>Images that a user wants a trained model to translate. They form a data set in which each image is a condition.</summary>
/// <param name="Dataset">The data set: pairs without targets, or two domains that both contain all images.</param>
/// <param name="Names">Name of each file without its extension.</param>
public sealed record InputImages(Dataset Dataset, IReadOnlyList<string> Names)
{
    /// <summary>Returns the condition number of each image, in the order of the images.</summary>
    /// <param name="ofDomainB">True to translate the images from domain B to domain A.</param>
    public IReadOnlyList<int> Conditions(bool ofDomainB) =>
        [.. Enumerable.Range(ofDomainB && Dataset is ImageDomains domains ? domains.CountA : 0, Names.Count)];

    /// <summary>Names of all conditions, in order. With two domains, each image is a condition in both, so its name occurs twice.</summary>
    public IReadOnlyList<string> NamesOfConditions
    {
        get
        {
            string[] once = Names.Count > 1 ? [.. Names] : [Names[0], Names[0]];
            return Dataset is ImageDomains ? [.. once, .. once] : once;
        }
    }

    /// <summary>
    /// Reads image files and prepares them as for the model's training: cropped or resized, in grey or colour. A path to a folder stands for all
    /// images directly in it. If the config has no <c>dataset.crop</c>, the centre square is used.
    /// </summary>
    /// <exception cref="DatasetException">
    /// Some files can't be used (the message names all of them), or the model generates images from classes, not from images.
    /// </exception>
    public static InputImages Read(TrainingConfig config, IReadOnlyList<string> paths)
    {
        var kind = DatasetKinds.NeededBy(config.Task);
        if (kind == DatasetKind.LabelledImages)
        {
            throw new DatasetException(
                $"task {config.Task} generates images from a class, not from an image; choose classes with --condition, or train a model with task paired or unpaired."
            );
        }

        var size = config.Model.ImageSize;
        var form = new ImageForm(Parts: 1, config.Model.Channels, size, size, Flip: false, config.Dataset.Crop ?? true);
        var images = Files(paths)
            .Select(path => ScannedImage.Scan("/", new ImageFile(path), form, keep: true))
            .ToList();
        if (images.Where(image => image.Fault is not null).ToList() is { Count: > 0 } faulty)
        {
            throw new DatasetException(string.Join('\n', faulty.Select(image => $"{image.File.Path} {image.Fault}")));
        }

        // A task needs at least one full batch of images, and the smallest batch has two. So if there is only one image, use it twice.
        var group = new ImageGroup(form, images.Count > 1 ? images : [images[0], images[0]]);
        Dataset dataset =
            kind == DatasetKind.ImagePairs ? new Inputs(group, form) : new DomainFolders([group, group], form, []);
        return new InputImages(dataset, [.. images.Select(image => Path.GetFileNameWithoutExtension(image.File.Path))]);
    }

    private static IEnumerable<string> Files(IEnumerable<string> paths) =>
        paths
            .Select(Path.GetFullPath)
            .SelectMany(path =>
                Directory.Exists(path) ? ImagesIn(path)
                : File.Exists(path) ? [path]
                : throw new DatasetException($"there is no file or folder {path}")
            );

    private static IEnumerable<string> ImagesIn(string path)
    {
        var folder = new FolderTree(path);
        return folder.Images.Any()
            ? folder.Images
            : throw new DatasetException(
                $"{path} {folder.Fault ?? "has no images; put PNG, JPEG or WebP files directly into it"}."
            );
    }

    /// <summary>Input images without targets, since the model generates the targets.</summary>
    private sealed class Inputs(ImageGroup images, ImageForm form) : ImagePairs
    {
        public override string Name => "input";

        public override int Count => images.Count;

        public override int Channels => form.Channels;

        public override int InputChannels => form.Channels;

        public override int ImageSize => form.ImageSize;

        public override string Sha256 { get; } = ImageFolder.HashOf("inputs", images.Files);

        private protected override void Copy(
            int index,
            Augmentation augmentation,
            Span<float> input,
            Span<float> target
        )
        {
            images.Copy(index, 0, Augmentation.None, input);
            target.Clear();
        }
    }
}
