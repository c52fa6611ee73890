using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Data;
using DivCo.Training.Data.Folders;

namespace DivCo.Cli.Commands;

/// <summary>A description of the labels of a trial's training images for the user. It's empty for pairs and domains.</summary>
internal sealed class LabelReport(DatasetSpec settings, FolderReport report, LabelledImages? images)
{
    /// <summary>Classes are uneven if the largest has at least this many times as many images as another.</summary>
    private const int Uneven = 5;

    /// <summary>Attributes beyond this value drown out the latents, which are around 1.</summary>
    private const int Large = 10;

    public IEnumerable<string> Describe()
    {
        if (report.Labels is { } origin)
        {
            yield return origin;
        }

        if (images?.Vectors is { } vectors)
        {
            yield return $"{CountText.Format(images.Classes, "attribute")} in {CountText.Format(vectors.Count, "combination")}: {CountText.List(images.ClassNames, most: 50)}";
        }

        if (settings.Balance)
        {
            yield return $"each {(images?.Vectors is null ? "class" : "combination")} is drawn equally often, however many images it has (dataset.balance)";
        }
    }

    public IEnumerable<string> FindWarnings()
    {
        if (report.Doubt is { } doubt && !settings.HasLabels)
        {
            yield return doubt;
        }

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

        var large = images
            ?.ClassNames.Where((_, i) => images.Vectors?.Any(vector => Math.Abs(vector[i]) > Large) == true)
            .ToList();
        if (large is [_, ..])
        {
            yield return $"the networks get attributes as they are, but {CountText.List(large)} can be beyond {Large}; scale them to about -1 to 1 in the table, or leave them out of dataset.attributes";
        }
    }
}
