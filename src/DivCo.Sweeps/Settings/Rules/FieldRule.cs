using System.Text.RegularExpressions;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Settings;

/// <summary>A rule for the values that a field allows. It tests values, and describes the allowed ones in words.</summary>
public abstract record FieldRule
{
    /// <summary>Allowed values in words, completing "must be ...".</summary>
    public abstract string Allowed { get; }

    public abstract bool Allows(Value value);

    public sealed record Range(double Min, double Max, bool AboveMin = false, bool BelowMax = false) : FieldRule
    {
        public override string Allowed =>
            $"{(AboveMin ? "above" : "at least")} {Show(Min)} and {(BelowMax ? "below" : "at most")} {Show(Max)}";

        public override bool Allows(Value value) =>
            value.KindCase == Value.KindOneofCase.NumberValue
            && (AboveMin ? value.NumberValue > Min : value.NumberValue >= Min)
            && (BelowMax ? value.NumberValue < Max : value.NumberValue <= Max);

        private static string Show(double limit) =>
            limit switch
            {
                ParameterPath.MaxExactInteger => "2^53",
                ulong.MaxValue => "2^64 - 1",
                > 0 and < 1e-6 => $"{limit:0.######e0}",
                _ => $"{limit:0.######}",
            };
    }

    /// <summary>An <see cref="ImageSize"/>.</summary>
    public sealed record Size(int Max) : FieldRule
    {
        public override string Allowed => $"a whole number or [height, width], each from 1 to {Max}";

        public override bool Allows(Value value) => ImageSize.Of(value).Longer is > 0 and var side && side <= Max;
    }

    public sealed record CountOrRange(int Max) : FieldRule
    {
        public override string Allowed => $"a whole number or [fewest, most], each at least 1 and at most {Max}";

        /// <summary>Returns both ends. Null unless they are positive whole numbers in order.</summary>
        public static (int Min, int Max)? Read(Value? value)
        {
            var (min, max) = value?.ListValue?.Values is [var first, var last]
                ? (first.NumberValue, last.NumberValue)
                : (value?.NumberValue ?? 0, value?.NumberValue ?? 0);
            return double.IsInteger(min) && double.IsInteger(max) && min >= 1 && min <= max
                ? ((int)min, (int)max)
                : null;
        }

        public override bool Allows(Value value) => Read(value)?.Max <= Max;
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

        /// <summary>One more name, which only divco may write; see <see cref="SpecNotes"/>. Null if there is none.</summary>
        public string? Note { get; init; }

        public override string Allowed =>
            Members is [var only] ? only : $"one of {string.Join(", ", Members.Append(Others).OfType<string>())}";

        public override bool Allows(Value value) => Allows(value.StringValue);

        public bool Allows(string name) => Members.Contains(name) || name == Note;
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

    /// <summary>A value that a step's constructor gets.</summary>
    public sealed record Argument : FieldRule
    {
        public override string Allowed =>
            $"null, true, false, a number, a string, a list, a {ArgumentValue.TupleTag}, or a mapping whose keys are strings or whole numbers, of at most {ArgumentValue.MaxBytes / 1024} KiB and {ArgumentValue.MaxDepth} levels";

        public override bool Allows(Value value) => ArgumentValue.IsValid(value);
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
