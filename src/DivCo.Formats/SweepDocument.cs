using System.Collections;
using System.Globalization;
using System.Text;
using DivCo.Api.V1;
using Google.Protobuf;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Formats;

/// <summary>Converts a spec back into a sweep file, so that users can read, change and rerun it.</summary>
public static class SweepDocument
{
    /// <summary>
    /// Returns the sweep file as YAML. After the goal, fields are in the order of the protocol, and parameters in ordinal order. Missing fields are left out.
    /// </summary>
    public static string Write(SweepSpec spec)
    {
        var yaml = new StringBuilder("apiVersion: divco/v1\nkind: Sweep\nmetadata: {name: ").Append(
            YamlText.Format(spec.Name)
        );
        if (spec.Tags.Count > 0)
        {
            yaml.Append(", tags: [").AppendJoin(", ", spec.Tags.Select(YamlText.Format)).Append(']');
        }

        if (spec.HasNote)
        {
            yaml.Append(", note: ").Append(YamlText.Quote(spec.Note));
        }

        yaml.Append("}\nspec:");
        var body = spec.Clone();
        body.Name = "";
        body.Tags.Clear();
        body.ClearNote();
        body.Goal.Clear();
        var goal = SweepGoal.Format(spec);
        if (goal is not null)
        {
            yaml.Append("\n  goal: ").Append(goal);
        }

        if (goal is null || body.CalculateSize() > 0)
        {
            Append(yaml, body, indent: 2);
        }

        return YamlText.AddPoints(yaml.Append('\n').ToString());
    }

    /// <summary>Returns true if <see cref="Write"/> has made the file from an equal spec.</summary>
    public static bool Matches(string file, SweepSpec spec) => AreEqual(file, Write(spec));

    /// <summary>Names the first field in which a spec differs from a file that <see cref="Write"/> has made.</summary>
    public static string DescribeDifference(string file, SweepSpec spec)
    {
        var old = ListFields(file);
        var given = ListFields(Write(spec));
        var field = given
            .Keys.Union(old.Keys)
            .FirstOrDefault(path => !AreEqual(old.GetValueOrDefault(path, ""), given.GetValueOrDefault(path, "")));
        return field is null
            ? "its layout was changed"
            : $"{field} is {old.GetValueOrDefault(field, "absent")} there, not {given.GetValueOrDefault(field, "absent")}";
    }

    /// <summary>Returns the values of a written file by their paths, such as spec.trial.steps.</summary>
    internal static Dictionary<string, string> ListFields(string file)
    {
        Dictionary<string, string> fields = [];
        List<string> path = [];
        foreach (var line in file.Split('\n'))
        {
            var parts = line.Split(':', 2, StringSplitOptions.TrimEntries);
            path = [.. path.Take((line.Length - line.TrimStart().Length) / 2), parts[0]];
            if (parts is [_, { Length: > 0 } value])
            {
                fields[string.Join('.', path)] = value;
            }
        }

        return fields;
    }

    private static bool AreEqual(string one, string other) =>
        YamlText.Canonicalize(one) == YamlText.Canonicalize(other);

    private static void Append(StringBuilder yaml, IMessage message, int indent)
    {
        var empty = true;
        foreach (var field in message.Descriptor.Fields.InDeclarationOrder())
        {
            var value = field.Accessor.GetValue(message);
            if (
                value is IDictionary { Count: 0 } or IList { Count: 0 }
                || !field.IsRepeated && !(field.HasPresence ? field.Accessor.HasValue(message) : value is not "")
            )
            {
                continue;
            }

            empty = false;
            Key(field.Name);
            switch (value)
            {
                case IDictionary map:
                    foreach (var key in map.Keys.Cast<string>().Order(StringComparer.Ordinal))
                    {
                        yaml.Append('\n').Append(' ', indent + 2).Append(YamlText.Format(key)).Append(':');
                        AppendValue(yaml, map[key]!, indent + 4);
                    }

                    break;
                case IList list:
                    yaml.Append(" [").AppendJoin(", ", list.Cast<Value>().Select(Scalar)).Append(']');
                    break;
                default:
                    AppendValue(yaml, value, indent + 2);
                    break;
            }
        }

        if (empty)
        {
            yaml.Append(" {}");
        }

        void Key(string name) => yaml.Append('\n').Append(' ', indent).Append(name).Append(':');
    }

    private static void AppendValue(StringBuilder yaml, object value, int indent)
    {
        if (value is IMessage group and not Value)
        {
            Append(yaml, group, indent);
        }
        else
        {
            yaml.Append(' ').Append(Scalar(value));
        }
    }

    private static string Scalar(object value) =>
        value switch
        {
            Value any => ArgumentValue.Format(any),
            string text => YamlText.Format(text),
            bool truth => truth ? "true" : "false",
            double number => number.ToString("R", CultureInfo.InvariantCulture),
            _ => ((IFormattable)value).ToString(null, CultureInfo.InvariantCulture),
        };
}
