using DivCo.Engine.Inputs;
using DivCo.Images;

namespace DivCo.Tasks.Sampling;

/// <summary>
/// The rows of one split of the data, for samples and metrics. A row has the training's size: the centre crop, not mirrored. All choices depend
/// only on the data.
/// </summary>
public sealed class DataRows(Dataset dataset)
{
    private const int UsuallyShown = 8;

    private List<(int Index, int Class)>? _classes;

    /// <summary>Number of rows. Later rows repeat the images of the smaller of two domains.</summary>
    internal int Count { get; } =
        dataset switch
        {
            LabelledImages images => images.Count,
            ImageDomains domains => Math.Max(domains.CountA, domains.CountB),
            _ => ((ImagePairs)dataset).Count,
        };

    internal Dataset Dataset => dataset;

    /// <summary>Names of the images in a row.</summary>
    internal IReadOnlyList<string> Images =>
        dataset switch
        {
            LabelledImages => [DataRow.Image],
            ImagePairs => [DataRow.Input, DataRow.Target],
            _ => [DataRow.DomainA, DataRow.DomainB],
        };

    internal DataRow Get(int index)
    {
        var row = new DataRow($"example {index}", name => Read(index, name)) { File = FindFile(index) };
        if (dataset is not LabelledImages { Conditions: > 1 } images)
        {
            return row;
        }

        var label = images.Label(index);
        return row with { Caption = images.ClassNames[label], Class = label };
    }

    /// <summary>Returns the few rows that pictures show. They have as many classes as possible.</summary>
    internal IReadOnlyList<int> ChooseShown()
    {
        var classes = ListClasses().DistinctBy(row => row.Class).Count();
        return ChooseByClass(
            Math.Clamp(classes, UsuallyShown, FixedSamples.LargestPicture),
            FixedSamples.LargestPicture
        );
    }

    /// <summary>Names a row for a message, such as "cats/7.png in the held-out data".</summary>
    internal string Describe(int index, bool isHeldOut) =>
        $"{NameRow(index)} in the {(isHeldOut ? "validation" : "training")} data";

    /// <summary>Returns a tensor of a row. Images are [C, H, W] in [-1, 1].</summary>
    /// <exception cref="DatasetException">The row is damaged.</exception>
    internal RowTensor Read(int index, string name)
    {
        var image = new float[dataset.ImageLength];
        switch (dataset)
        {
            case LabelledImages images when name == DataRow.Label:
                return DataRow.ForClass(images, images.Label(index)).Read(name);
            case LabelledImages images:
                images.CopyImage(index, Augmentation.None, image);
                break;
            case ImagePairs pairs:
                var input = new float[pairs.InputLength];
                pairs.CopyPair(index, Augmentation.None, input, image);
                if (name == DataRow.Input)
                {
                    return new(name, pairs.ConditionShape, input);
                }

                break;
            case ImageDomains domains when name == DataRow.DomainA:
                domains.CopyA(index % domains.CountA, Augmentation.None, image);
                break;
            case ImageDomains domains:
                domains.CopyB(index % domains.CountB, Augmentation.None, image);
                break;
        }

        return new(name, dataset.ImageSize.Shape(dataset.Channels), image);
    }

    /// <summary>Returns the number of different values of a tensor.</summary>
    internal int CountDifferent(string name) =>
        (dataset, name) switch
        {
            (ImageDomains domains, DataRow.DomainA) => domains.CountA,
            (ImageDomains domains, _) => domains.CountB,
            _ => Count,
        };

    /// <summary>Returns random rows, equally many of each class if possible. They are sorted by class.</summary>
    /// <param name="classes">The most classes, unless these have less than half of the rows.</param>
    internal int[] ChooseByClass(int most, int classes)
    {
        List<IGrouping<int, (int Index, int Class)>> chosen = [];
        var count = 0;
        foreach (var rows in ListClasses().GroupBy(row => row.Class))
        {
            if (chosen.Count < classes || count < most / 2)
            {
                chosen.Add(rows);
                count += rows.Count();
            }
        }

        return
        [
            .. chosen
                .SelectMany(rows => rows.Take(most).Index())
                .OrderBy(row => row.Index)
                .Take(most)
                .Select(row => row.Item)
                .OrderBy(row => (row.Class, row.Index))
                .Select(row => row.Index),
        ];
    }

    /// <summary>Returns rows in random order, each with its class. All have class 0 if the data have no classes.</summary>
    private List<(int Index, int Class)> ListClasses() =>
        _classes ??= [
            .. from index in ShardedSampler.Order(seed: 0, epoch: 0, Count)
            select (index, (dataset as LabelledImages)?.Label(index) ?? 0),
        ];

    private string NameRow(int index) =>
        dataset is ImageDomains domains
            ? $"{domains.NameRow(0, index % domains.CountA)} + {domains.NameRow(1, index % domains.CountB)}"
            : dataset.NameRow(0, index);

    /// <summary>Returns a row's name without its number. Null if the number is all that it has.</summary>
    private string? FindFile(int index) =>
        dataset switch
        {
            ImageDomains domains when domains.FindFile(0, index % domains.CountA) is not null => NameRow(index),
            ImageDomains => null,
            _ => dataset.FindFile(0, index),
        };
}
