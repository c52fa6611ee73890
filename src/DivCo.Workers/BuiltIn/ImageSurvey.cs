using DivCo.Formats;
using DivCo.Images;
using DivCo.Tasks.Data;
using DivCo.Tasks.Evaluation;
using DivCo.Tasks.Pictures;

namespace DivCo.Workers;

/// <summary>The facts about a folder's images that only the built-in tasks' own reading of them shows.</summary>
public sealed class ImageSurvey(Dataset training, Dataset? heldOut)
{
    private readonly DataSurvey _survey = DataSurvey.Create(training, heldOut);

    /// <summary>All facts, to be written as JSON.</summary>
    public object Facts => _survey;

    /// <summary>A line with the type and the values of each tensor of a training example.</summary>
    public IEnumerable<string> Tensors => _survey.Training.Tensors.Select(tensor => $"{tensor}");

    /// <summary>Returns the metrics that need more real images than these.</summary>
    public static IEnumerable<string> ListUnmeasurable(int images) =>
        MetricNames.Evaluated.Where(metric => images < EvaluationSettings.MinTestImages(metric));

    /// <summary>Returns a PNG with the first images, as the training sees them.</summary>
    public static byte[] DrawPreview(Dataset images, ulong seed) => DatasetPicture.EncodePng(images, seed);

    /// <inheritdoc cref="DataSurvey.FindWarnings"/>
    public IEnumerable<string> FindWarnings() => _survey.FindWarnings();

    /// <inheritdoc cref="DataSurvey.FindLongRows"/>
    public string? FindLongRows() => DataSurvey.FindLongRows(training);
}
