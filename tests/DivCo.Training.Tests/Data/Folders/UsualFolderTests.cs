using DivCo.Training.Data;
using DivCo.Training.Data.Folders;
using DivCo.Training.Data.Packs;

namespace DivCo.Training.Tests.Data.Folders;

/// <summary>Folders as people download them, and what the report on the data says about them.</summary>
public sealed class UsualFolderTests : IDisposable
{
    private readonly ImageTree _tree = new();

    public void Dispose() => _tree.Dispose();

    [Theory]
    [InlineData("SPLITA/NAMEx2.png", "SPLITB/NAME.png", "test")]
    [InlineData("SPLIT_LR/NAME.png", "SPLIT_HR/NAME.png", "test")]
    [InlineData("DIV2K_SPLIT_LR_bicubic/X2/NAMEx2.png", "DIV2K_SPLIT_HR/NAME.png", "valid")]
    [InlineData("SPLIT/lr/NAME_LR.png", "SPLIT/hr/NAME_HR.png", "val")]
    [InlineData("LR/SPLIT/NAME.png", "HR/SPLIT/NAME.png", "test")]
    public void Pairs_for_super_resolution_are_found_by_their_usual_names(string input, string target, string test)
    {
        foreach (var (split, number) in new[] { ("train", 1), ("train", 2), ("train", 3), (test, 4) })
        {
            _tree.Add(Name(input, split, number), number, 8, 8).Add(Name(target, split, number), number, 16, 16);
        }

        var guess = FolderGuess.Create(_tree.Root);
        Assert.Equal(
            (DatasetKind.ImagePairs, 3, 1, false),
            (guess.Kind, guess.Images, guess.HeldBack, guess.AreHalves)
        );
        Assert.Equal(new PairScales(1, 2), guess.Scales);
        var layout = FolderLayout.Read(FolderTree.Open(_tree.Root), _tree.Request(DatasetKind.ImagePairs, 16));
        var second = new ImageFile(_tree.File(Name(input, "train", 2)), _tree.File(Name(target, "train", 2)));
        Assert.Equal(second, layout.Files.ElementAt(1));

        static string Name(string pattern, string split, int number) =>
            pattern
                .Replace("SPLIT", split, StringComparison.Ordinal)
                .Replace("NAME", $"{number:0000}", StringComparison.Ordinal);
    }

    [Fact]
    public void Several_scales_are_refused_with_the_way_to_choose_one()
    {
        _tree.Add("train_HR/1.png", 1, 16, 16).Add("train_LR/X2/1x2.png", 1, 8, 8).Add("train_LR/X4/1x4.png", 1, 4, 4);
        Assert.Mentions(Refuse(), "train_LR/X2", "train_LR/X4", "ln -s", "trainA");

        Directory.CreateSymbolicLink(_tree.File("trainA"), "train_LR/X4");
        Directory.CreateSymbolicLink(_tree.File("trainB"), "train_HR");
        Assert.Equal(new PairScales(1, 4), FolderGuess.Create(_tree.Root).Scales);
    }

    [Theory]
    [InlineData("speaker/0.wav", "1 .wav file", "Dataset", "divco.run")]
    [InlineData("0.npy", "1 .npy file", "Dataset")]
    [InlineData("000.tar", "1 .tar file", "unpack")]
    [InlineData("train-00000.parquet", "1 .parquet file", "load_dataset")]
    public void A_folder_of_another_format_is_refused_with_advice_for_that_format(string file, params string[] named)
    {
        _tree.Add(file, [1]).Add("README.md", [1]);
        Assert.Mentions(Refuse(), named);
    }

    /// <summary>With a larger load size, the two splits have other pixels for the same file.</summary>
    [Theory]
    [InlineData(8)]
    [InlineData(12)]
    public void A_test_image_that_is_also_trained_on_is_named_with_its_twin(int loadSize)
    {
        _tree.Add("train/cat/1.png", 1, 16, 16).Add("train/cat/2.png", 2, 16, 16);
        _tree.Add("test/cat/copy.png", 2, 16, 16).Add("test/cat/new.png", 3, 16, 16);
        var request = _tree.Request(DatasetKind.LabelledImages, 8) with { LoadSize = loadSize };
        var test = DatasetCatalog.Open(request with { Split = Split.Test });
        var survey = DataSurvey.Create(DatasetCatalog.Open(request), test);
        Assert.Mentions(Assert.Single(survey.Repeated.Lines), "test/cat/copy.png", "train/cat/2.png");
    }

    [Fact]
    public void An_uploaded_folder_keeps_the_names_of_its_files_at_each_size()
    {
        _tree.Add("train/cat/1.png", 1, 16, 16).Add("train/cat/0.png", [1]).Add("train/dog/2.png", 2, 16, 16);
        DatasetRequest[] requests =
        [
            _tree.Request(DatasetKind.LabelledImages, 8),
            _tree.Request(DatasetKind.LabelledImages, 16),
        ];
        var (list, packs) = UploadedImages.Prepare(requests);
        using var server = new TemporaryFolder();
        File.WriteAllBytes(server.File("sent.images"), list);
        foreach (var (sha256, path) in packs)
        {
            File.Copy(path, server.File($"{sha256}.pack"));
        }

        foreach (var request in requests)
        {
            var sent = DatasetCatalog.Open(request with { Path = server.File("sent.images") });
            Assert.Equal(("train/cat/1.png", "train/dog/2.png"), (sent.NameRow(0, 0), sent.NameRow(0, 1)));
        }
    }

    private string Refuse() => Assert.Throws<DatasetException>(() => FolderGuess.Create(_tree.Root)).Message;
}
