using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Children;
using DivCo.Training.Data;
using DivCo.Training.Settings;

namespace DivCo.Training.Python;

/// <summary>The check of a step's data.</summary>
/// <param name="Survey">A sample of the step's own Dataset.</param>
/// <param name="Warnings">Lines about values that don't quite fit the step's attribute <c>ranges</c>.</param>
/// <param name="Loader">The trial's fields below <c>loader</c>. Null if it needs none.</param>
public sealed record PythonStepData(DataSurvey Survey, IReadOnlyList<string> Warnings, LoaderSpec? Loader)
{
    private const string BadRowAdvice = "; fix the data, and the trial can go on from its last checkpoint";

    /// <inheritdoc cref="PythonStepDefinition.Validates"/>
    public bool Validates { get; init; }

    /// <summary>Returns the reason of a trial that has failed at a row of its Dataset. Its first line ends with the way to go on.</summary>
    public static string DescribeBadRow(ChildException error)
    {
        var lines = error.Message.Split('\n');
        lines[0] += BadRowAdvice;
        return string.Join('\n', lines);
    }

    /// <summary>Reads a sample of a step's own Dataset.</summary>
    /// <exception cref="ChildException">The child has failed, or rows can't be used.</exception>
    internal static DataSurvey CheckRows(PythonStep step, TrainingConfig config, SurveyLimit limit)
    {
        var survey = Read(step, limit);
        return survey.FindBadRows(config.ShardRows) is { } badRows
            ? throw new ChildException(ChildFault.Refused, badRows) { IsBadRow = true }
            : survey;
    }

    /// <summary>Compares a few rows with the step's ranges, and returns the warnings. Call it before the first step, whose errors would say less.</summary>
    /// <param name="dataset">Null if the step has its own Dataset.</param>
    /// <exception cref="TrainingConfigException">Values aren't in the step's ranges. The message has a line for each tensor.</exception>
    internal static List<string> CheckRanges(PythonStep step, Dataset? dataset)
    {
        if (step.Definition.Ranges.Count == 0)
        {
            return [];
        }

        var own = dataset is null ? Read(step, SurveyLimit.Ranges) : null;
        var training = own?.Training ?? SplitSurvey.Create(dataset!, SurveyLimit.Ranges.Rows);
        List<string> errors = [];
        List<string> warnings = [];
        foreach (var (tensor, limits) in step.Definition.Ranges)
        {
            var range =
                limits is [var low, var high] && low < high
                    ? new ValueRange(low, high)
                    : throw step.Child.Reject("its ranges are impossible");
            if (training.Tensors.FirstOrDefault(one => one.Name == tensor) is not { } trained)
            {
                warnings.Add($"loop.ranges has {Violation.Shorten(tensor)}, but the data have no such tensor to check");
                continue;
            }

            // The held-out rows often have transforms of their own.
            var heldOut = own?.HeldOut?.Tensors.FirstOrDefault(one => one.Name == tensor);
            if (range.FindError(trained, isScaled: dataset is not null) is { } error)
            {
                errors.Add($"the loop {error}");
            }
            else if (heldOut is not null && range.FindError(heldOut, isScaled: dataset is not null) is { } heldOutError)
            {
                errors.Add($"in the validation examples, the loop {heldOutError}");
            }
            else if (range.FindWarning(trained) is { } warning)
            {
                warnings.Add($"the loop {warning}");
            }
        }

        const string WayOut = "If the values are right as they are, remove that check: self.ranges = {}";
        var lines = errors.ConvertAll(error => $"trial.{PythonStepFields.Path}: {error}. {WayOut}.");
        return lines.Count == 0 ? warnings : throw new TrainingConfigException(string.Join('\n', lines));
    }

    private static DataSurvey Read(PythonStep step, SurveyLimit limit) =>
        step.Child.Call(new DatasetRole.SurveyRows(limit.Rows, limit.Seconds));
}
