using System.CommandLine.Parsing;
using DivCo.Cli.Spec;
using DivCo.Images;
using DivCo.Images.Folders;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Tests;

/// <summary>Well-known data sets with their own names for files, and the commands that docs/image-folders.md gives for them.</summary>
public sealed class KnownLayoutTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    public void Dispose() => _folder.Dispose();

    /// <summary>An example is INPUT+TARGET, CLASS=FILE or a file with both sides. Semicolons separate them, and # stands for 1 to 4.</summary>
    [Theory]
    [InlineData(
        "AFHQ",
        "class_conditional",
        "cat=train/cat/flickr_cat_00000#.jpg;wild=train/wild/pixabay_wild_00000#.jpg",
        "cat=val/cat/flickr_cat_00001#.jpg;wild=val/wild/pixabay_wild_00001#.jpg",
        ""
    )]
    [InlineData("CelebA", "class_conditional", "celeba=img_align_celeba/00000#.jpg", "", "list_attr_celeba.txt")]
    [InlineData("Dogs vs. Cats", "class_conditional", "cat=train/cat.#.jpg;dog=train/dog.#.jpg", "", "test1/#.jpg")]
    [InlineData(
        "Oxford-IIIT Pet",
        "class_conditional",
        "Abyssinian=images/Abyssinian_#.jpg;american_bulldog=images/american_bulldog_#.jpg",
        "",
        "annotations/trimaps/Abyssinian_#.png"
    )]
    [InlineData(
        "Tiny ImageNet",
        "class_conditional",
        "n01443537=train/n01443537/images/n01443537_#.JPEG;n01629819=train/n01629819/images/n01629819_#.JPEG",
        "",
        "val/images/val_#.JPEG"
    )]
    [InlineData(
        "horse2zebra",
        "unpaired",
        "A=trainA/n02381460_100#.jpg;B=trainB/n02391049_1#.jpg",
        "",
        "testA/n02381460_#0.jpg;testB/n02391049_#00.jpg"
    )]
    [InlineData(
        "monet2photo from Kaggle",
        "unpaired",
        "A=monet_jpg/000c1e3bf#.jpg;B=photo_jpg/00068bc07#.jpg",
        "",
        "monet_tfrec/monet00-60.tfrec"
    )]
    [InlineData("Frames of two videos", "unpaired", "A=day/000#.png;B=night/000#.png", "", "")]
    [InlineData("Facades of pix2pix", "paired", "train/#.jpg", "val/#.jpg", "test/#.jpg")]
    [InlineData("edges2shoes", "paired", "train/#_AB.jpg", "val/#_AB.jpg", "")]
    [InlineData("CMP facades", "paired", "base/cmp_b000#.png+base/cmp_b000#.jpg", "", "base/cmp_b000#.xml")]
    [InlineData(
        "CamVid",
        "paired",
        "trainannot/0001TP_0066#0.png+train/0001TP_0066#0.png",
        "valannot/0016E5_079#9.png+val/0016E5_079#9.png",
        "test/0001TP_0085#0.png;testannot/0001TP_0085#0.png"
    )]
    [InlineData(
        "Cityscapes",
        "paired",
        "gtFine/train/aachen/aachen_00000#_000019_gtFine_labelIds.png+leftImg8bit/train/aachen/aachen_00000#_000019_leftImg8bit.png",
        "gtFine/val/lindau/lindau_00000#_000019_gtFine_labelIds.png+leftImg8bit/val/lindau/lindau_00000#_000019_leftImg8bit.png",
        "gtFine/train/aachen/aachen_00000#_000019_gtFine_color.png"
    )]
    [InlineData(
        "Cityscapes of pix2pixHD",
        "paired",
        "train_label/aachen_00000#_000019_gtFine_labelIds.png+train_img/aachen_00000#_000019_leftImg8bit.png",
        "",
        "train_inst/aachen_00000#_000019_gtFine_instanceIds.png;test_label/frankfurt_00000#_000576_gtFine_labelIds.png"
    )]
    [InlineData(
        "COCO-Stuff of SPADE",
        "paired",
        "train_label/00000001791#.png+train_img/00000001791#.jpg",
        "val_label/00000000013#.png+val_img/00000000013#.jpg",
        "train_inst/00000001791#.png"
    )]
    [InlineData(
        "ADE20K",
        "paired",
        "annotations/training/ADE_train_0000000#.png+images/training/ADE_train_0000000#.jpg",
        "annotations/validation/ADE_val_0000000#.png+images/validation/ADE_val_0000000#.jpg",
        ""
    )]
    [InlineData(
        "Pascal VOC",
        "paired",
        "SegmentationClass/2007_00003#.png+JPEGImages/2007_00003#.jpg",
        "",
        "JPEGImages/2008_00000#.jpg;SegmentationObject/2007_00003#.png"
    )]
    [InlineData("DeepGlobe", "paired", "train/11#_sat.jpg+train/11#_mask.png", "", "valid/21#_sat.jpg")]
    [InlineData(
        "BUSI",
        "paired",
        "benign/benign (#).png+benign/benign (#)_mask.png;normal/normal (#).png+normal/normal (#)_mask.png",
        "",
        "benign/benign (4)_mask_1.png"
    )]
    [InlineData(
        "Kvasir-SEG",
        "paired",
        "images/cju0qkwl35piu0993l0dewei#.jpg+masks/cju0qkwl35piu0993l0dewei#.jpg",
        "",
        ""
    )]
    [InlineData("LOL", "paired", "our485/low/10#.png+our485/high/10#.png", "eval15/low/#.png+eval15/high/#.png", "")]
    [InlineData(
        "GoPro",
        "paired",
        "train/GOPR0372_07_00/blur/00000#.png+train/GOPR0372_07_00/sharp/00000#.png;train/GOPR0374_11_00/blur/00000#.png+train/GOPR0374_11_00/sharp/00000#.png",
        "test/GOPR0384_11_00/blur/00000#.png+test/GOPR0384_11_00/sharp/00000#.png",
        "train/GOPR0372_07_00/blur_gamma/00000#.png"
    )]
    [InlineData(
        "SIDD",
        "paired",
        "Data/000#_001_S6_00100_00060_3200_L/000#_NOISY_SRGB_010.PNG+Data/000#_001_S6_00100_00060_3200_L/000#_GT_SRGB_010.PNG",
        "",
        ""
    )]
    [InlineData(
        "RESIDE",
        "paired",
        "hazy/#_1_0.90179.png+clear/#.png;hazy/#_2_0.97842.png+clear/#.png",
        "",
        "trans/#_1.png"
    )]
    [InlineData("Rain100L", "paired", "rainy/rain-00#.png+norain-00#.png", "", "rainregion-00#.png")]
    [Trait("speed", "slow")]
    public async Task The_command_of_the_guide_finds_the_intended_examples(
        string name,
        string task,
        string training,
        string test,
        string others
    )
    {
        var guide = File.ReadAllText(Path.Combine(RecipeTests.Repository(), "docs/image-folders.md"));
        var command = guide.Split($"\n# {name}\n")[1].Split('\n')[0];
        string[] words = [.. CommandLineParser.SplitCommandLine(command.Replace('\'', '"'))];
        var root = _folder.File(words[2]);
        var isSideBySide = words.Contains("--input-half");
        var files = Expand($"{training};{test};{others}").SelectMany(example => example.Split('=')[^1].Split('+'));
        foreach (var (number, path) in files.Select(file => Path.Combine(root, file)).Index())
        {
            Directory.CreateDirectory(Path.GetDirectoryName(path)!);
            File.WriteAllBytes(path, ImagePng.Draw(isSideBySide ? 16 : 8, 8, 3, 8, (_, x, y) => number + x + (9 * y)));
        }

        var sweep = _folder.File("sweep.yaml");
        var unnamed = await Divco.RunAsync("init", root, "--file", sweep);
        Assert.Equal(2, unnamed.Code);
        Assert.Mentions(unnamed.Error, "such as", "--input", "--target");

        var call = await Divco.RunAsync(["init", root, "--file", sweep, .. words[3..]]);
        Assert.True(call.Code == 0, call.Error);
        Assert.True(File.Exists(_folder.File("sweep-preview.png")));
        var trial = SweepDefaults.Resolve(
            ResolvedSpec.Of(OpenFields.FillNew(SweepFile.Read(sweep).Spec, source: null)).Complete,
            []
        );
        Assert.Equal(task, trial.Task);

        var tree = new FolderTree(root);
        var request = DatasetRequest.For(trial, Split.Train, dataRoot: null);
        Assert.Equal(Expand(training), List(FolderLayout.Read(tree, request)));
        Assert.Equal(Expand(test), List(FolderLayout.FindTest(tree, request)));

        IEnumerable<string> List(FolderLayout? layout) =>
            (
                from part in layout?.Parts ?? []
                from file in part.Files
                select (task == "paired" ? "" : $"{part.Name}=") + string.Join('+', file.Paths.Select(tree.NameOf))
            ).Order(StringComparer.Ordinal);
    }

    private static IEnumerable<string> Expand(string examples) =>
        examples
            .Split(';', StringSplitOptions.RemoveEmptyEntries)
            .SelectMany(example => "1234".Select(digit => example.Replace('#', digit)))
            .Order(StringComparer.Ordinal);
}
