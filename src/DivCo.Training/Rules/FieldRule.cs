using System.Text.RegularExpressions;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Training.Rules;

/// <summary>A rule for the values that a field allows. It tests values, and describes the allowed ones in words.</summary>
public abstract record FieldRule
{
    /// <summary>Allowed values in words, completing "must be ...".</summary>
    public abstract string Allowed { get; }

    public abstract bool Allows(Value value);

    public sealed record Range(double Min, double Max, bool AboveMin = false, bool BelowMax = false) : FieldRule
    {
        public override string Allowed =>
            $"{(AboveMin ? "above" : "at least")} {Min:0.######} and {(BelowMax ? "below" : "at most")} {Show(Max)}";

        public override bool Allows(Value value) =>
            value.KindCase == Value.KindOneofCase.NumberValue
            && (AboveMin ? value.NumberValue > Min : value.NumberValue >= Min)
            && (BelowMax ? value.NumberValue < Max : value.NumberValue <= Max);

        private static string Show(double max) =>
            max switch
            {
                ParameterPath.MaxExactInteger => "2^53",
                ulong.MaxValue => "2^64 - 1",
                _ => $"{max:0.######}",
            };
    }

    /// <summary>An <see cref="ImageSize"/>.</summary>
    public sealed record Size(int Max) : FieldRule
    {
        public override string Allowed => $"a whole number or [height, width], each from 1 to {Max}";

        public override bool Allows(Value value) => ImageSize.Of(value).Longer is > 0 and var side && side <= Max;
    }

    public sealed record List(string Allowed, Func<IList<Value>, bool> AllowsItems) : FieldRule
    {
        public override string Allowed { get; } = Allowed;

        public override bool Allows(Value value) => value.ListValue is { } list && AllowsItems(list.Values);
    }

    public sealed record Names(params string[] Members) : FieldRule
    {
        /// <summary>Describes more names, which depend on the sweep. Null if there are none.</summary>
        public string? Others { get; init; }

        public override string Allowed =>
            Members is [var only] ? only : $"one of {string.Join(", ", Members.Append(Others).OfType<string>())}";

        public override bool Allows(Value value) => Members.Contains(value.StringValue);
    }

    /// <param name="Pattern">A regular expression. Editors must support it too, because they get it in the JSON Schema.</param>
    public sealed record Text(string Pattern, string Allowed) : FieldRule
    {
        public override string Allowed { get; } = Allowed;

        public override bool Allows(Value value) =>
            Regex.IsMatch(value.StringValue, Pattern.Replace("$", @"\z", StringComparison.Ordinal));
    }

    /// <summary>Accepts any value. The allowed values depend on other fields, so other rules check them.</summary>
    public sealed record Other(string Allowed) : FieldRule
    {
        public override string Allowed { get; } = Allowed;

        public override bool Allows(Value value) => true;
    }

    public sealed record Truth : FieldRule
    {
        public override string Allowed => "true or false";

        public override bool Allows(Value value) => value.KindCase == Value.KindOneofCase.BoolValue;
    }

    /// <summary>A path as a user writes it. Only the servers can check whether it exists.</summary>
    public sealed record Path : FieldRule
    {
        private const int MaxLength = 1024;

        public override string Allowed =>
            $"a path of at most {MaxLength} characters, without control characters; '..' only works on this machine";

        public override bool Allows(Value value) =>
            value.KindCase == Value.KindOneofCase.StringValue
            && value.StringValue.Trim().Length is > 0 and <= MaxLength
            && !value.StringValue.Any(char.IsControl)
            && !value.StringValue.Split('/').Contains("..");
    }
}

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
