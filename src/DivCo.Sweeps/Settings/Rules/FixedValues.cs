using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Search;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Settings;

/// <summary>The values that existing trials have for a hyperparameter that their search gains.</summary>
public static class FixedValues
{
    /// <summary>Returns a trial's parameters with its values of the fields that only the wider search has.</summary>
    /// <param name="old">The complete spec that has drawn the trial.</param>
    public static Struct AddTo(Struct parameters, SweepSpec old, SweepSpec wider)
    {
        var gained = wider.Parameters.Keys.Except(old.Parameters.Keys).Except(parameters.Fields.Keys).ToList();
        if (gained.Count == 0)
        {
            return parameters;
        }

        var trial = SweepDefaults.Resolve(old, parameters.Fields);
        var all = parameters.Clone();
        foreach (var path in gained)
        {
            if (Find(trial, path) is { } value)
            {
                all.Fields[path] = value;
            }
        }

        return all;
    }

    /// <summary>Returns true if a new hyperparameter can have the value that a sweep has fixed.</summary>
    public static bool IsWithin(SweepSpec old, string path, ParameterSpec searched) =>
        Find(old.Trial, path) is { } value && new Dimension(path, searched).CoordinateOf(value) is not null;

    /// <summary>Converts a result of <see cref="ParameterPath.Get"/>.</summary>
    public static Value ToValue(object value) =>
        value switch
        {
            Value any => any,
            string text => Value.ForString(text),
            bool truth => Value.ForBool(truth),
            _ => Value.ForNumber(Convert.ToDouble(value, provider: null)),
        };

    /// <summary>Returns null if the trial doesn't use the field, or leaves an argument to the default in its code.</summary>
    private static Value? Find(TrialSpec trial, string path)
    {
        var field = TrialFields.Get(path);
        var value = ParameterPath.Get(trial, path) ?? (field.HasMeaningIn(trial) ? field.Default?.Implied : null);
        return value is null ? null : ToValue(value);
    }
}
