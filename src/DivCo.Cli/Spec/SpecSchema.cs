using System.Text.Encodings.Web;
using System.Text.Json;
using System.Text.Json.Nodes;
using System.Text.RegularExpressions;
using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Submit.Spec;
using DivCo.Sweeps.Settings;
using Google.Protobuf.Reflection;

namespace DivCo.Cli.Spec;

/// <summary>
/// The JSON Schema of a sweep file, with which editors complete, explain and check its fields. The schema is built from the protocol's
/// messages and the rules of the fields.
/// </summary>
internal static class SpecSchema
{
    private static readonly Dictionary<string, SpecField> _fields = SweepFields.All.ToDictionary(field => field.Path);

    public static string Write() =>
        Build()
            .ToJsonString(
                new JsonSerializerOptions
                {
                    WriteIndented = true,
                    NewLine = "\n",
                    Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping, // only unsafe for JSON inside HTML, and the schema is never there
                }
            ) + "\n";

    private static JsonObject Build()
    {
        var spec = BuildGroup(SweepSpec.Descriptor, "");
        var properties = spec["properties"]!.AsObject();
        foreach (var elsewhere in SweepFileReader.MetadataKeys)
        {
            properties.Remove(elsewhere);
        }

        var schema = BuildMapping(
            new()
            {
                ["apiVersion"] = new JsonObject { ["const"] = SweepFileReader.ApiVersion },
                ["kind"] = new JsonObject { ["const"] = SweepFileReader.Kind },
                ["metadata"] = BuildMapping(
                    new()
                    {
                        ["name"] = BuildLeaf(_fields["metadata.name"], FieldType.String),
                        ["tags"] = new JsonObject
                        {
                            ["type"] = "array",
                            ["items"] = new JsonObject { ["type"] = "string" },
                            ["description"] = "Tags, to filter sweeps with divco list --tag",
                        },
                        ["note"] = new JsonObject
                        {
                            ["type"] = "string",
                            ["description"] = "Free text about the sweep",
                        },
                    },
                    "name"
                ),
                ["spec"] = spec,
            },
            "apiVersion",
            "kind",
            "metadata",
            "spec"
        );
        schema.Insert(0, "$schema", "http://json-schema.org/draft-07/schema#");
        schema.Insert(1, "title", "A DivCo sweep");
        return schema;
    }

    private static JsonObject BuildGroup(MessageDescriptor message, string path)
    {
        var properties = new JsonObject();
        foreach (var field in message.Fields.InDeclarationOrder().Where(field => path + field.Name != SpecNotes.Group))
        {
            properties[field.Name] = BuildField(field, path + field.Name);
        }

        return BuildMapping(properties);
    }

    private static JsonObject BuildField(FieldDescriptor field, string path) =>
        field switch
        {
            { Name: "parameters" } => BuildParameters(),
            { Name: SweepGoal.Field } => BuildGoal(),
            { IsMap: true } => new JsonObject
            {
                ["type"] = "object",
                ["additionalProperties"] = BuildField(MessagePaths.ValueOf(field), $"{path}.{ParameterPath.AnyName}"),
            },
            _ when MessagePaths.IsGroup(field) => BuildGroup(field.MessageType, path + "."),
            _ => _fields.TryGetValue(path, out var row) ? BuildLeaf(row, field.FieldType) : new JsonObject(),
        };

    /// <summary>
    /// Returns the schema of <c>parameters</c>, the group of searched fields. Each parameter allows the same values as the trial field that it
    /// searches.
    /// </summary>
    private static JsonObject BuildParameters()
    {
        var parameters = new JsonObject();
        var named = new JsonObject();
        foreach (var path in ParameterPath.All.Where(path => !SpecNotes.Contain(path)))
        {
            var row = _fields[$"trial.{path}"];
            var type = ParameterPath.Find(path)!.FieldType;
            type = row.Rule is FieldRule.Size ? FieldType.Int32 : type; // lists can't be searched
            var properties = new JsonObject();
            foreach (
                var field in ParameterSpec
                    .Descriptor.Fields.InDeclarationOrder()
                    .Where(field => row.Rule is FieldRule.Range or FieldRule.Argument || field.IsRepeated)
            )
            {
                var help = _fields[$"{SweepFields.Parameter}.{field.Name}"];
                var schema = help.Rule switch
                {
                    _ when field.IsRepeated => new JsonObject
                    {
                        ["type"] = "array",
                        ["items"] = BuildValues(row.Rule, type),
                    },
                    FieldRule.Other when row.Rule is FieldRule.Argument => BuildValues(row.Rule, FieldType.Double),
                    FieldRule.Other => BuildValues(row.Rule, type),
                    _ => BuildValues(help.Rule, field.FieldType),
                };
                schema["description"] = help.Help;
                properties[field.Name] = schema;
            }

            var parameter = BuildMapping(properties);
            parameter["type"] = new JsonArray("object", "array");
            parameter["items"] = BuildValues(row.Rule, type);
            parameter["description"] = Description(row);
            if (ParameterPath.NameIn(path) is { } name)
            {
                named[$"^{Regex.Escape(path).Replace(name, ".+")}$"] = parameter;
            }
            else
            {
                parameters[path] = parameter;
            }
        }

        var group = BuildMapping(parameters);
        group["patternProperties"] = named;
        return group;
    }

    private static JsonObject BuildGoal()
    {
        var schema = BuildLeaf(_fields[SweepGoal.Field], FieldType.String);
        schema["type"] = new JsonArray("string", "array", "object");
        schema["items"] = new JsonObject { ["type"] = new JsonArray("string", "object") };
        schema["additionalProperties"] = new JsonObject
        {
            ["enum"] = new JsonArray(SweepSpecRules.Minimize, SweepSpecRules.Maximize),
        };
        return schema;
    }

    private static JsonObject BuildLeaf(SpecField field, FieldType type)
    {
        var schema = BuildValues(field.Rule, type);
        schema["description"] = Description(field);
        return schema;
    }

    private static JsonObject BuildValues(FieldRule rule, FieldType type)
    {
        var schema = new JsonObject
        {
            ["type"] = type switch
            {
                FieldType.String => (JsonNode)"string",
                FieldType.Bool => "boolean",
                FieldType.Double => "number",
                _ when rule is FieldRule.Argument => new JsonArray(
                    "number",
                    "string",
                    "boolean",
                    "null",
                    "array",
                    "object"
                ),
                FieldType.Message => new JsonArray("number", "array"),
                _ => "integer",
            },
        };
        switch (rule)
        {
            case FieldRule.Names names:
                schema[names.Others is null ? "enum" : "examples"] = new JsonArray([
                    .. names.Members.Select(name => JsonValue.Create(name)),
                ]);
                break;
            case FieldRule.Size or FieldRule.CountOrRange:
                schema["minimum"] = 1;
                schema["maximum"] = rule is FieldRule.Size size ? size.Max : ((FieldRule.CountOrRange)rule).Max;
                if (type == FieldType.Message)
                {
                    schema["minItems"] = 2;
                    schema["maxItems"] = 2;
                    schema["items"] = BuildValues(rule, FieldType.Int32);
                }

                break;
            case FieldRule.Text text:
                schema["pattern"] = text.Pattern;
                break;
            case FieldRule.Range range:
                schema[range.AboveMin ? "exclusiveMinimum" : "minimum"] = range.Min;
                if (type != FieldType.UInt64) // a seed may use all 64 bits, which JSON numbers can't hold
                {
                    schema[range.BelowMax ? "exclusiveMaximum" : "maximum"] = range.Max;
                }

                break;
        }

        return schema;
    }

    private static string Description(SpecField field) =>
        field.Help
        + (field.Default is null ? "" : $" Default: {field.Default.Text}.")
        + (field.When is null ? "" : $" Only {field.When.Text}.");

    private static JsonObject BuildMapping(JsonObject properties, params string[] required)
    {
        var schema = new JsonObject { ["type"] = "object", ["additionalProperties"] = false };
        if (required.Length > 0)
        {
            schema["required"] = new JsonArray([.. required.Select(key => JsonValue.Create(key))]);
        }

        schema["properties"] = properties;
        return schema;
    }
}
