using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Images.Folders;

namespace DivCo.Cli.Commands;

/// <summary>A description of the labels of a trial's training images for the user. It's empty for pairs and domains.</summary>
internal sealed class LabelReport(DatasetSpec settings, FolderReport report, LabelledImages? images)
{
    /// <summary>Classes are uneven if the largest has at least this many times as many images as another.</summary>
    private const int Uneven = 5;

    public IEnumerable<string> Describe()
    {
        if (settings.Balance)
        {
            yield return "each class is drawn equally often, however many images it has (dataset.balance)";
        }
    }

    public IEnumerable<string> FindWarnings()
    {
        var counts = report.Names.Zip(report.Folders, (name, folder) => (Name: name, Images: folder.Value)).ToList();
        var most = report.Folders.Max(folder => folder.Value);
        var rare = counts
            .Where(one => one.Images * Uneven <= most)
            .Select(one => $"{one.Name} ({one.Images})")
            .ToList();
        if (images is not null && rare.Count > 0 && !settings.HasBalance)
        {
            yield return $"training will rarely see {CountText.List(rare)}, because the largest class has {most} images; to draw all classes equally often, set dataset.balance: true";
        }
    }
}
