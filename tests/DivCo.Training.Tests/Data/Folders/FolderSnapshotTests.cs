using DivCo.Images;
using DivCo.Images.Folders;

namespace DivCo.Training.Tests.Data.Folders;

public sealed class FolderSnapshotTests : IDisposable
{
    private readonly ImageTree _tree = new();

    public void Dispose() => _tree.Dispose();

    [Fact]
    public void Changes_show_only_after_the_snapshot_and_its_splits_stay_apart()
    {
        _tree.Add("cats/1.png", [1]);
        _tree.Add("cats/2.png", [2]);
        var request = new DatasetRequest(ImageFolder.DatasetName, Split.Train, 32, 3, DataRoot: null)
        {
            Path = _tree.Root,
        };
        var half = request with { Validation = 0.5 };
        DatasetRequest[] requests = [request, half, half with { Split = Split.Test }];
        var before = ListFingerprints();
        Assert.Distinct(before);

        using (new FolderSnapshot())
        {
            Assert.Equal(before, ListFingerprints());
            _tree.Add("cats/1.png", [1, 1]);
            _tree.Add("dogs/1.png", [3]);
            Assert.Equal(before, ListFingerprints());
        }

        Assert.Empty(before.Intersect(ListFingerprints()));

        string[] ListFingerprints() => Array.ConvertAll(requests, one => ImageFolder.Find(one).ReadFingerprint());
    }
}
