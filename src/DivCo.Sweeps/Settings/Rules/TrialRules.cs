using DivCo.Api.V1;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Settings;

/// <summary>Checks each field of the trial on its own.</summary>
internal static class TrialRules
{
    public static IEnumerable<Violation> Check(SweepSpec spec)
    {
        foreach (var path in ParameterPath.In(spec.Trial))
        {
            if (ParameterPath.Get(spec.Trial, path) is not { } value)
            {
                continue;
            }

            if (spec.Parameters.ContainsKey(path))
            {
                yield return new(
                    $"trial.{path}",
                    $"is set in both trial and parameters; keep trial.{path} for a fixed value, "
                        + $"or parameters.{path} to search it"
                );
            }
            // A seed in trial is a ulong and may use all 64 bits. The rule's limit of 2^53 only applies if the search draws the seed.
            else if (value is not ulong && FindError(path, AsValue(value)) is { } rule)
            {
                yield return new($"trial.{path}", rule);
            }
        }
    }

    /// <summary>Returns the reason why the field can't have the value. Null if it can.</summary>
    internal static string? FindError(string path, Value value)
    {
        var rule = TrialFields.Get(path).Rule;
        var field = ParameterPath.Find(path)!;
        if (ParameterPath.Convert(field, value) is null)
        {
            return $"{Show(value)} is not {ParameterPath.TypeName(field)}; must be {rule.Allowed}";
        }

        var hint = rule is FieldRule.Names names ? NearestKey.Suggest(value.StringValue, names.Members) : "";
        return rule.Allows(value) ? null : $"{Show(value)} is not allowed; must be {rule.Allowed}{hint}";
    }

    internal static string Show(Value value) =>
        value.KindCase switch
        {
            Value.KindOneofCase.StringValue => $"'{Violation.Shorten(value.StringValue)}'",
            Value.KindOneofCase.NumberValue => $"{value.NumberValue}",
            Value.KindOneofCase.BoolValue => value.BoolValue ? "true" : "false",
            Value.KindOneofCase.ListValue when value.ListValue.Values is [var first, var second] =>
                $"[{Show(first)}, {Show(second)}]",
            Value.KindOneofCase.ListValue => "a list",
            Value.KindOneofCase.StructValue when ArgumentValue.IsValid(value) => Violation.Shorten(
                ArgumentValue.Format(value)
            ),
            Value.KindOneofCase.StructValue => "a mapping",
            _ => "nothing (null)",
        };

    internal static Value AsValue(object value) =>
        value switch
        {
            Value any => any,
            string text => Value.ForString(text),
            bool truth => Value.ForBool(truth),
            int number => Value.ForNumber(number),
            double number => Value.ForNumber(number),
            _ => Value.ForNull(),
        };
}
