using DivCo.Api.V1;
using DivCo.Cli.Output;
using DivCo.Formats;
using DivCo.Submit.Spec;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Spec;

/// <summary>Fields that a command line gives, such as <c>--set steps=2000</c>. The functions return them in the layout of a sweep file.</summary>
internal static class FieldChanges
{
    private const string Parameters = "parameters";

    public static YamlTree None { get; } = new YamlTree.Mapping(Place.Argument, []);

    /// <summary>Parses texts of the form FIELD=VALUE, whose values are YAML. If two of them set the same field, the later one wins.</summary>
    /// <exception cref="CommandException">A value isn't YAML.</exception>
    public static YamlTree Parse(IEnumerable<string> assignments)
    {
        var changes = None;
        List<string> errors = [];
        foreach (var assignment in assignments)
        {
            var parts = assignment.Split('=', 2);
            if (IsBarePattern(parts[0], parts[1]))
            {
                changes = changes.Merge(Create(parts[0], parts[1]));
            }
            else if (ReadValue(parts[1], $"--set {Violation.Shorten(assignment)}", errors) is { } value)
            {
                changes = changes.Merge(Create(parts[0], value));
            }
        }

        return errors.Count == 0 ? changes : throw new CommandException(ExitCode.Usage, [.. errors]);
    }

    /// <summary>Parses a YAML mapping in braces, whose keys are fields as in <see cref="Parse"/>.</summary>
    /// <exception cref="CommandException">The text isn't YAML.</exception>
    public static YamlTree ParseMapping(string text)
    {
        List<string> errors = [];
        var fields = ReadValue(text, Violation.Shorten(text), errors).ListEntries();
        return errors.Count == 0
            ? fields.Aggregate(None, (changes, field) => changes.Merge(Create(field.Key, field.Value)))
            : throw new CommandException(ExitCode.Usage, [.. errors]);
    }

    /// <summary>Returns the changes that set all fields of a sweep file that divco has written.</summary>
    public static YamlTree ParseFile(string text) =>
        SweepFileReader.ParseTree(text, errors: [])!.MoveTo(Place.Argument);

    /// <summary>Returns the change that sets a field to a text.</summary>
    public static YamlTree Create(string field, string text) =>
        Create(field, new YamlTree.Scalar(Place.Argument, text, IsUnquoted: false));

    private static YamlTree Create(string field, YamlTree value)
    {
        var change = value.NestIn(FindPath(field));

        // A new goal replaces the old one. Mappings would be merged, but lists aren't.
        if (change.At("spec", SweepGoal.Field) is YamlTree.Mapping goal)
        {
            change = change.Merge(new YamlTree.Sequence(goal.Place, [goal]).NestIn("spec", SweepGoal.Field));
        }

        return SpecReader.Normalize(change);
    }

    /// <summary>Returns true for a pattern of files without quotes, whose star or brace YAML would take for an alias or a mapping.</summary>
    private static bool IsBarePattern(string field, string text) =>
        FindPath(field) is ["spec", "trial", .. var keys]
        && ImagePatterns.PatternFields.Contains(string.Join('.', keys))
        && text is not ("" or "null" or ['"' or '\'', ..]);

    /// <summary>Returns the keys that lead to a field in a sweep file. A field that the sweep doesn't have belongs to its trial.</summary>
    private static string[] FindPath(string field)
    {
        var keys = field.Split('.');
        return keys switch
        {
            ["spec", "trial", _, ..] => FindPath(string.Join('.', keys[1..])),
            [var first, ..] when SweepFileReader.EnvelopeKeys.Contains(first) => keys,
            [var first, ..] when SweepFileReader.MetadataKeys.Contains(first) => ["metadata", .. keys],
            [Parameters, _, ..] => ["spec", Parameters, string.Join('.', keys[1..])],
            ["trial", _, ..] => ["spec", "trial", .. ParameterPath.Split(string.Join('.', keys[1..]))],
            [var first, ..] when SweepSpec.Descriptor.FindFieldByName(first) is not null => ["spec", .. keys],
            _ => ["spec", "trial", .. ParameterPath.Split(field)],
        };
    }

    /// <param name="argument">The start of error messages.</param>
    private static YamlTree? ReadValue(string text, string argument, List<string> errors)
    {
        if (string.IsNullOrWhiteSpace(text))
        {
            errors.Add($"{argument}: the value is missing; to remove a field, write null");
            return null;
        }

        List<Finding> findings = [];
        var value = YamlReader.Read(text, findings);
        errors.AddRange(findings.Select(finding => $"{argument}: {finding.Description}"));
        return value?.MoveTo(Place.Argument);
    }
}
