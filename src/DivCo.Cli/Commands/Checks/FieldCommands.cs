using System.CommandLine;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Google.Protobuf.Reflection;

namespace DivCo.Cli.Commands;

/// <summary>
/// <c>divco explain</c> describes the fields of a sweep file as text, <c>divco schema</c> as a JSON schema for editors.
/// </summary>
internal static class FieldCommands
{
    public static Task<ExitCode> ExplainAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var asked = arguments.GetValue(Arguments.Field);
        IReadOnlyList<SpecField> found = asked is null ? SweepFields.All : Find(asked);
        if (found.Count == 0 && KnownMetrics.Describe(asked!) is { Length: > 0 } meaning)
        {
            terminal.WriteResult(new { metric = asked, help = meaning }, $"{asked}, a metric of trials: {meaning}");
            return Task.FromResult(ExitCode.Ok);
        }

        if (found.Count == 0)
        {
            var nearest = SweepFields.FindByOtherName(asked!)?.Path
                ?? SweepFields.CorrectOtherName(asked!)
                ?? MetricAliases.Find(asked!)
                ?? NearestKey.Find(asked!, SweepFields.All.Select(field => field.Path));
            throw new CommandException(
                ExitCode.Usage,
                $"'{Violation.Shorten(asked!)}' is not a field of a sweep file; "
                    + (nearest is null ? "'divco explain' lists all fields" : $"did you mean {nearest}?")
            );
        }

        if (terminal.Json)
        {
            terminal.WriteJson(new { fields = found.Select(ToJson) });
        }
        else if (found is [var only])
        {
            Write(terminal, only);
        }
        else
        {
            terminal.WriteTable(
                "",
                found,
                ("field", field => field.Path),
                ("default", field => field.Default?.Text ?? "-"),
                ("description", field => field.Help)
            );
        }

        return Task.FromResult(ExitCode.Ok);
    }

    public static Task<ExitCode> SchemaAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        terminal.Out.Write(SpecSchema.Write());
        return Task.FromResult(ExitCode.Ok);
    }

    /// <summary>
    /// Finds the field or the group of fields that the user means. For <c>trial.optimizer.lr</c>, also accepts <c>optimizer.lr</c>,
    /// <c>parameters.optimizer.lr</c>, and <c>lr</c> if it's the last part of only one field.
    /// </summary>
    internal static List<SpecField> Find(string asked)
    {
        string[] meant =
        [
            asked,
            $"trial.{asked}",
            .. Below("spec."),
            .. Below("parameters.").Select(path => $"trial.{path}"),
            .. Below("spec.parameters.").Select(path => $"trial.{path}"),
        ];
        var exact = meant.Select(path => Where(field => field == path));
        var groups = meant.Select(path => Where(field => field.StartsWith($"{path}.")));
        return exact.Concat(groups).FirstOrDefault(fields => fields.Count > 0)
            ?? (Where(field => field.EndsWith($".{asked}")) is [var only] ? [only] : []);

        static List<SpecField> Where(Func<string, bool> fits) => [.. SweepFields.All.Where(field => fits(field.Path))];

        string[] Below(string group) =>
            asked.StartsWith(group, StringComparison.Ordinal) ? [asked[group.Length..]] : [];
    }

    private static void Write(Terminal terminal, SpecField field)
    {
        terminal.Out.WriteLine($"{field.Path}: {field.Help}");
        Line("values", field.Rule.Allowed);
        Line("default", field.Default?.Text ?? "none");
        Line("only", field.When?.Text);
        Line("to search", GetSearchExample(field));

        void Line(string what, string? text)
        {
            if (text is not null)
            {
                terminal.Out.WriteLine($"  {what, -10} {text}");
            }
        }
    }

    /// <summary>Returns an example of how to search a field. Null for fields that aren't below <c>trial</c>, because they can't be searched.</summary>
    private static string? GetSearchExample(SpecField field)
    {
        const string Trial = "trial.";
        if (!field.Path.StartsWith(Trial, StringComparison.Ordinal))
        {
            return null;
        }

        var path = field.Path[Trial.Length..];
        var isWhole = ParameterPath.Find(path)!.FieldType != FieldType.Double;
        return $"parameters: {{{path}: {{{field.Rule switch
        {
            FieldRule.Names names => $"values: [{string.Join(", ", names.Members)}]",
            FieldRule.Truth => "values: [true, false]",
            FieldRule.Range => $"distribution: {(isWhole ? "int_uniform" : "uniform")}, min: ..., max: ...",
            _ => "values: [...]",
        }}}}}}";
    }

    private static object ToJson(SpecField field) =>
        new
        {
            field = field.Path,
            field.Help,
            values = field.Rule.Allowed,
            @default = field.Default?.Text,
            only = field.When?.Text,
        };
}
