using DivCo.Sweeps.Settings;

namespace DivCo.Images;

/// <summary>Matches tasks with data sets: each task needs one kind of data, and each data set holds one kind.</summary>
public static class DatasetKinds
{
    /// <summary>
    /// Returns the kind of data that a task needs. For an unknown task, returns labelled images, because other code reports the error.
    /// </summary>
    public static DatasetKind NeededBy(string task) =>
        task switch
        {
            TaskKinds.Paired => DatasetKind.ImagePairs,
            TaskKinds.Unpaired => DatasetKind.ImageDomains,
            _ => DatasetKind.LabelledImages,
        };

    /// <summary>Returns the task that trains on a kind of data.</summary>
    public static string TaskOf(DatasetKind kind) =>
        kind switch
        {
            DatasetKind.ImagePairs => TaskKinds.Paired,
            DatasetKind.ImageDomains => TaskKinds.Unpaired,
            DatasetKind.LabelledImages => TaskKinds.ClassConditional,
        };

    internal static TrainingConfigException Mismatch(Dataset dataset, string task) =>
        new(
            $"trial.dataset.name: {dataset.Name} holds {DatasetRules.Kind(TaskOf(dataset.Kind))}, but task {task} trains on {DatasetRules.Kind(task)}; "
                + $"allowed: {string.Join(", ", KnownDataset.Names(set => set.Tasks.Contains(task)))}."
        );
}
