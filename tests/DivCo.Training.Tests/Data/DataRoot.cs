using DivCo.Sweeps.Settings;

namespace DivCo.Training.Tests.Data;

internal static class DataRoot
{
    /// <summary>
    /// Returns the value of DIVCO_DATA. Null if the variable isn't set: tests then use the
    /// data set of the Debian package. Skips the test if Fashion-MNIST isn't installed.
    /// </summary>
    public static string? OfFashionMnist()
    {
        var root = Environment.GetEnvironmentVariable(KnownDataset.RootVariable);
        var file = Path.Combine(
            root is null ? "/usr/share/datasets/fashion-mnist" : Path.Combine(root, "fashion-mnist"),
            "train-images-idx3-ubyte.gz"
        );
        Assert.SkipUnless(File.Exists(file), $"Fashion-MNIST is not at {file}: install dataset-fashion-mnist");
        return root;
    }
}
