using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Workers;

/// <summary>Writes the facts about a loop's data below <c>trial.loader</c>.</summary>
internal static class LoaderCheck
{
    private const string BatchSize = "batch_size";

    /// <summary>Adds what a child has found out about a step's own data, and refuses a batch size that nothing would use.</summary>
    /// <param name="trial">The trial that the child has constructed.</param>
    /// <param name="found">Null if there is nothing to add.</param>
    /// <param name="observe">Constructs another trial, and returns the batch size of its DataLoader. Null if that fails.</param>
    public static CheckedSweep Apply(
        CheckedSweep sweep,
        TrialSpec trial,
        LoaderSpec? found,
        Func<TrialSpec, int?> observe
    )
    {
        var given = sweep.Spec.Trial?.Loader;
        if (found is not { HasBatchSize: true } && sweep.BareNames.Contains(BatchSize))
        {
            sweep = sweep.With([PythonStepFields.DescribeAmbiguity(BatchSize)], []);
        }

        // A stored sweep has these fields already.
        if (found is null || (given is not null && (given.HasExamples || !found.HasExamples)))
        {
            return sweep;
        }

        if (found.HasBatchSize && !(given?.HasBatchSize ?? false) && FindBatchSizeError(sweep.Spec, found) is { } error)
        {
            return sweep.With([error], []);
        }

        var loader = found.Clone();
        var complete = sweep.Resolved.Complete;
        if (found.HasBatchSize && FindArgument(complete, trial, found.BatchSize, observe) is { } argument)
        {
            loader.Argument = argument;
        }

        return sweep.WithLoader(loader);
    }

    private static Violation? FindBatchSizeError(SweepSpec spec, LoaderSpec loader)
    {
        if (spec.Parameters.ContainsKey(BatchSize))
        {
            return new(
                $"parameters.{BatchSize}",
                $"the DataLoader decides the batch size; to search it, give the loop an argument {BatchSize}, and create the DataLoader with it"
            );
        }

        return spec.Trial is { HasBatchSize: true } trial
            ? new(
                $"trial.{BatchSize}",
                $"is {trial.BatchSize}, but the DataLoader decides the batch size: {loader.BatchSize} for each shard. "
                    + $"Remove it, and change the DataLoader, or set arguments.{BatchSize} if the loop has that argument"
            )
            : null;
    }

    /// <summary>Returns the name of the searched argument that a DataLoader gets as its batch size. Each trial with epochs verifies that.</summary>
    private static string? FindArgument(SweepSpec spec, TrialSpec trial, int batchSize, Func<TrialSpec, int?> observe)
    {
        return trial
            .Arguments.Where(argument => ArgumentValue.ToNumber(argument.Value) == batchSize)
            .Select(argument => argument.Key)
            .FirstOrDefault(name => IsFollowed($"{ArgumentValue.Group}.{name}"));

        // An equal value may be a coincidence, so the loader must follow a second one. A search with only one value may get others later.
        bool IsFollowed(string path) =>
            spec.Parameters.TryGetValue(path, out var search)
            && (
                from value in CheckedTrials.ListValues(path, search).Append(Value.ForNumber(2.0 * batchSize))
                let number = ArgumentValue.ToNumber(value)
                where number is not null && number != batchSize
                let observed = observe(ParameterPath.With(trial, [new(path, value)]))
                where observed is not null
                select observed == number
            ).FirstOrDefault();
    }
}
