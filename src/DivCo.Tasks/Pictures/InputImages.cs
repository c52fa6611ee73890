using DivCo.Formats;
using DivCo.Images;
using DivCo.Images.Folders;
using DivCo.Platform;
using DivCo.Sweeps.Settings;

namespace DivCo.Tasks.Pictures;

/// <summary>An image that a user wants a trained model to translate.</summary>
/// <param name="Name">Path of its result below the output folder, without the extension.</param>
/// <param name="Size">Width and height in the file's header. Null if the file isn't a usable image.</param>
public sealed record InputImage(string Path, string Name, (int Width, int Height)? Size)
{
    /// <summary>0 for the left half of the file, 1 for the right one; <see cref="Size"/> is then the half's. Null for the whole file.</summary>
    public int? Half { get; init; }
}

/// <summary>The files that a user wants a trained model to translate. Only their headers are read in advance.</summary>
/// <param name="LeftOut">The other files and folders, each with the reason.</param>
public sealed record InputImages(IReadOnlyList<InputImage> Images, IReadOnlyList<string> LeftOut)
{
    /// <summary>Lists files, and the images in folders and their subfolders. If there are several paths, a folder's images keep its name too, and files their path below the folder that they share.</summary>
    /// <param name="half">The half of each file to use, see <see cref="InputImage.Half"/>.</param>
    /// <exception cref="DatasetException">A path doesn't exist, an image has 16 bits, or two results would have the same name.</exception>
    public static InputImages Find(IReadOnlyList<string> paths, BatchRunner runner, int? half = null)
    {
        List<(string Path, string Name)> files = [];
        List<string> leftOut = [];
        var given = paths.Select(path => Path.TrimEndingDirectorySeparator(Path.GetFullPath(path))).Distinct().ToList();
        var folderOfFiles = FindSharedFolder(given.FindAll(File.Exists));
        foreach (var path in given)
        {
            if (!Directory.Exists(path))
            {
                var advice = path.Contains('*') ? "; leave out the quotes, so that your shell lists the files" : "";
                files.Add(
                    File.Exists(path)
                        ? (path, Path.GetRelativePath(folderOfFiles, path))
                        : throw new DatasetException($"there is no file or folder {path}{advice}")
                );
                continue;
            }

            var root = paths.Count > 1 ? Path.GetFullPath("..", path) : path;
            foreach (var folder in new FolderTree(path).WithSubfolders())
            {
                files.AddRange(folder.Images.Select(file => (file, Path.GetRelativePath(root, file))));
                leftOut.AddRange(folder.Files.Except(folder.Images).Select(file => $"{file} is not an image"));
                leftOut.AddRange(
                    folder.SystemFolders.Select(system => $"{system.Path} is hidden or belongs to the system")
                );
                leftOut.AddRange(folder.Fault is null ? [] : [$"{folder.Path} {folder.Fault}"]);
            }
        }

        // A result keeps its input's extension if it needs it to be unique: a.jpg and a.png give a.jpg.png and a.png.png.
        var uses = files
            .Select(file => Path.ChangeExtension(file.Name, null))
            .Append(ResultNames.Grid)
            .CountBy(name => name)
            .ToDictionary();
        List<InputImage> images = [.. runner.Run("listing images", files.Count, number =>
            {
                var (path, name) = files[(int)number];
                var stem = Path.ChangeExtension(name, null);
                var image = new InputImage(path, uses[stem] > 1 ? name : stem, ReadSize(path));
                return image.Size is var (width, height) && half is not null
                    ? image with
                    {
                        Size = (width / 2, height),
                        Half = half,
                    }
                    : image;
            })];
        if (images.Find(image => image.Size is not null && ImageDecoder.HasTooManyBits(image.Path)) is { } deep)
        {
            throw new DatasetException($"{deep.Path} {ImageDecoder.TooManyBits}");
        }

        return
            images.GroupBy(image => image.Name).FirstOrDefault(same => same.Count() > 1)?.ToList()
                is [var one, var other, ..]
            ? throw new DatasetException(
                $"the results of {one.Path} and {other.Path} would have the same name; translate them separately"
            )
            : new InputImages(images, leftOut);
    }

    /// <summary>Returns a data set without images, for a model that only translates given ones. With two domains, its first condition is of A, and its last of B.</summary>
    public static Dataset CreatePlaceholder(TrainingConfig config) =>
        config.Task == TaskKinds.Unpaired ? new NoDomains(config.Model) : new NoPairs(config.Model);

    /// <summary>Returns the format of a model's results, or of the images that it translates.</summary>
    internal static PixelFormat GetFormat(TrainingConfig config, bool ofInputs) =>
        ofInputs && config.Task == TaskKinds.Paired
            ? config.Dataset.InputFormat ?? new(config.Model.InputChannels)
            : config.Dataset.Format ?? new(config.Model.Channels);

    /// <summary>Returns how <see cref="Read"/> crops and resizes an image.</summary>
    internal static ImageForm GetForm(PixelFormat format, TrainingConfig config, bool isScaled) =>
        new(
            [format],
            isScaled && !config.Dataset.HasPatches ? config.Model.ImageSize : default(ImageSize?),
            config.Dataset.Crop ?? true
        );

    /// <summary>Reads an image as training does.</summary>
    /// <param name="isScaled">True to bring it to the model's size. If the model was trained on patches, that's the middle patch.</param>
    /// <exception cref="InvalidDataException">The file isn't a usable image. The message says why.</exception>
    internal static Pixels Read(InputImage input, PixelFormat format, TrainingConfig config, bool isScaled)
    {
        var size = config.Model.ImageSize;
        var form = GetForm(format, config, isScaled);
        var image = ImageDecoder.Decode(ImageScan.ReadBytes(input.Path), format, ImageReader.Latest);
        if (input.Half is { } half)
        {
            if (image.Width % 2 != 0)
            {
                throw new InvalidDataException($"is {image.Width} pixels wide, so it has no two equal halves");
            }

            var width = image.Width / 2;
            image = image.Window(new(half * width, 0, width, image.Height));
        }

        image = form.Prepare(image, part: 0).Extend(isScaled ? size : default);
        return isScaled ? image.Window(Augmentation.None.Window(image.Size, size)) : image;
    }

    private static (int Width, int Height)? ReadSize(string path) =>
        ImageScan.HasContent(path)
        && ImageDecoder.SizeOf(path, ImageReader.Latest) is var (width, height)
        && (long)width * height <= ImageReader.Latest.MaxPixels
            ? (width, height)
            : null;

    private sealed class NoPairs(ModelConfig model) : ImagePairs("input", model.Channels, model.ImageSize, sha256: "")
    {
        public override int Count => 2;

        public override int InputChannels => model.InputChannels;

        private protected override void Copy(
            int index,
            Augmentation augmentation,
            Span<float> input,
            Span<float> target
        ) { }
    }

    private sealed class NoDomains(ModelConfig model)
        : ImageDomains("input", model.Channels, model.ImageSize, sha256: "")
    {
        public override int CountA => 2;

        public override int CountB => 2;

        public override IReadOnlyList<string> DomainNames => ["A", "B"];

        private protected override void Copy(int domain, int index, Augmentation augmentation, Span<float> chw) { }
    }

    /// <summary>Returns the deepest folder that has all of some absolute paths.</summary>
    private static string FindSharedFolder(List<string> files)
    {
        var folder = Path.GetDirectoryName(files.FirstOrDefault());
        while (folder is not null && !files.TrueForAll(file => file.StartsWith($"{folder}/", StringComparison.Ordinal)))
        {
            folder = Path.GetDirectoryName(folder);
        }

        return folder ?? "/";
    }
}
