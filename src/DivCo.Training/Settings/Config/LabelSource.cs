using DivCo.Protocol.V1;

namespace DivCo.Training.Settings;

/// <summary>The table that labels the images of a folder, and its columns. Without a choice of columns, the table decides.</summary>
/// <param name="Table">Path below the data set's folder, or <see cref="None"/>.</param>
/// <param name="Attributes">Headings of the columns that form a vector, separated by commas.</param>
public sealed record LabelSource(string Table, string? ClassColumn = null, string? Attributes = null)
{
    public const string Folders = "folders",
        None = "none";

    // The table must be in the data set's folder, because a server lets users read no other files.
    internal static FieldRule TableRule =>
        new FieldRule.Text(
            @"^(?!/|(.*/)?\.\./)[^\x00-\x1f]{1,255}$",
            $"{Folders}, {None}, or the path of a table below dataset.path, such as labels.csv"
        );

    internal static FieldRule HeadingRule => new FieldRule.Text("^.{1,255}$", "the heading of a column");

    internal static FieldRule AttributesRule =>
        new FieldRule.List("a list of headings without commas, such as [Male, Smiling]", items =>
            items.Count > 0 && items.All(item => item.StringValue.Length > 0 && !item.StringValue.Contains(','))
        );

    internal static FieldCondition WithTable =>
        new(
            "with a table in dataset.labels",
            trial => trial.Dataset is { Labels: not ("" or Folders or None) },
            "needs a table in dataset.labels; name one, or remove this field"
        );

    internal static FieldCondition WithoutClass =>
        new(
            "with a table in dataset.labels, without dataset.class_column",
            trial => WithTable.Holds(trial) && !trial.Dataset.HasClassColumn,
            "needs a table in dataset.labels, and can't be combined with dataset.class_column"
        );

    /// <summary>Reads the settings of a trial. Null if the folders are the classes.</summary>
    [Setting(
        "dataset.labels",
        "Labels of an image-folder. folders: each subfolder is a class; none: all images are one class; or a table: CSV, or StyleGAN's dataset.json.",
        RuleFrom = nameof(TableRule),
        DefaultText = Folders,
        When = nameof(FieldConditions.Classes),
        OtherNames = ["csv", "csv_file", "label_file", "labels_file", "annotations", "attr_path"]
    )]
    [Setting(
        "dataset.class_column",
        "Column of the table with the class of each image.",
        RuleFrom = nameof(HeadingRule),
        DefaultText = "the only column, or the one named label, class or category",
        When = nameof(WithTable),
        OtherNames = ["label_column", "label_col", "y_col"]
    )]
    [Setting(
        "dataset.attributes",
        "Columns of the table whose numbers form a vector, which the networks get instead of a class.",
        Type = typeof(Google.Protobuf.WellKnownTypes.Value),
        RuleFrom = nameof(AttributesRule),
        DefaultText = "all columns, if none is the class",
        When = nameof(WithoutClass),
        OtherNames = ["selected_attrs", "attrs"]
    )]
    internal static LabelSource? Parse(DatasetSpec dataset) =>
        dataset.Labels is "" or Folders
            ? null
            : new(dataset.Labels)
            {
                ClassColumn = dataset.HasClassColumn ? dataset.ClassColumn : null,
                Attributes = dataset.Attributes?.ListValue is { } list
                    ? string.Join(',', list.Values.Select(item => item.StringValue))
                    : null,
            };

    public override string ToString() => $"labels: {Table} {ClassColumn} [{Attributes}]";
}
