using DivCo.Images;
using DivCo.Images.Folders;
using DivCo.Images.Packs;
using DivCo.Tasks.Data;

namespace DivCo.Training.Tests.Data.Folders;

/// <summary>Folders as people download them, and what the report on the data says about them.</summary>
public sealed class UsualFolderTests : IDisposable
{
    private readonly ImageTree _tree = new();

    public void Dispose() => _tree.Dispose();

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

    private string Refuse() =>
        Assert
            .Throws<DatasetException>(() => FolderReport.Create(_tree.Request(DatasetKind.LabelledImages, 8)))
            .Message;
}
