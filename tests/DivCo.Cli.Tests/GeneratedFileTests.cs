using System.CommandLine;
using System.Text;
using DivCo.Api.V1;
using DivCo.Cli.Commands;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Google.Protobuf.Reflection;

namespace DivCo.Cli.Tests;

/// <summary>Files that are generated from the declarations of the settings, the commands and a child's messages. <c>tests/generate</c> runs these tests to write them.</summary>
public sealed class GeneratedFileTests
{
    private static readonly Dictionary<Type, string> _protoTypes = new()
    {
        [typeof(string)] = "string",
        [typeof(bool)] = "bool",
        [typeof(int)] = "int32",
        [typeof(ulong)] = "uint64",
        [typeof(double)] = "double",
        [typeof(Google.Protobuf.WellKnownTypes.Value)] = "google.protobuf.Value",
    };

    [Fact]
    public void The_proto_of_a_trial_is_up_to_date() => Compare("protos/divco_api/v1/trial.proto", Proto());

    [Fact]
    public async Task The_schema_is_up_to_date() =>
        Compare("examples/sweep.schema.json", (await Divco.RunAsync("schema")).Out);

    [Fact]
    public void The_messages_of_a_child_are_up_to_date() =>
        Compare("src/python/divco/_core/messages.py", PythonMessages.Generate());

    [Fact]
    public void The_advice_for_a_call_is_up_to_date() =>
        Compare("src/python/divco/_client/keywords.py", PythonAdvice.Generate());

    /// <summary>A feature needs a user who asked for it. This list shows each new command or option in the review of its change.</summary>
    [Fact]
    public void The_list_of_commands_and_options_is_up_to_date()
    {
        var root = CommandTree.Build(new Invocation(new Terminal(TextWriter.Null, TextWriter.Null, false)));
        root.Subcommands.OfType<ServerCommand>().Single().AddSettings();
        var lines = ListLines(root, "divco").Order(StringComparer.Ordinal);
        Compare("tests/DivCo.Cli.Tests/commands.txt", string.Concat(lines.Select(line => $"{line}\n")));

        static IEnumerable<string> ListLines(Command command, string start) =>
            [
                Mark(start, command),
                .. command.Arguments.Select(argument => Mark($"{start} <{argument.Name}>", argument)),
                .. command.Options.Select(option => Mark($"{start} {option.Name}", option)),
                .. command.Subcommands.SelectMany(inner => ListLines(inner, $"{start} {inner.Name}")),
            ];

        static string Mark(string line, Symbol symbol) => symbol.Hidden ? $"{line} (hidden)" : line;
    }

    private static void Compare(string file, string text)
    {
        var path = Path.Combine(RecipeTests.Repository(), file);
        if (File.ReadAllText(path) != text)
        {
            Assert.True(
                Environment.GetEnvironmentVariable("DIVCO_GENERATE") == "1",
                $"{file} is out of date; run tests/generate"
            );
            File.WriteAllText(path, text);
        }
    }

    private static string Proto()
    {
        var proto = new StringBuilder(
            """
            // A trial's settings: everything that affects its weights and its metrics, and nothing else.
            // tests/generate writes this file from the declarations in the code. Don't edit it.
            syntax = "proto3";

            package divco.v1;

            import "google/protobuf/struct.proto";

            option csharp_namespace = "DivCo.Api.V1";

            """
        );
        var groups = Declarations
            .FindSettings()
            .ToLookup(field => field.Path.Contains('.') && !IsMap(field) ? field.Path.Split('.')[0] : "trial");
        foreach (var message in groups)
        {
            List<ProtoField> fields =
            [
                .. message.Select(Declare),
                .. from inner in groups
                where message.Key == "trial" && inner.Key != "trial"
                let type = MessageName(inner.Key)
                let isMap = ParameterPath.NameIn(inner.First().Path) is not null
                select new ProtoField(isMap ? $"map<string, {type}>" : type, inner.Key, ""),
            ];
            AppendMessage(proto, MessageName(message.Key), fields);
        }

        return proto.ToString();
    }

    /// <summary>Fields that the compiled message has keep their places and numbers. New fields come last, with the next numbers.</summary>
    private static void AppendMessage(StringBuilder proto, string name, List<ProtoField> fields)
    {
        var message = TrialReflection.Descriptor.FindTypeByName<MessageDescriptor>(name);
        var compiled = message?.Fields.InDeclarationOrder() ?? [];
        var removed = compiled.Select(old => old.Name).Except(fields.Select(field => field.Name)).ToList();
        Assert.True(removed is [], $"the API only grows, but {name} would lose {string.Join(", ", removed)}");
        var last = compiled.Select(field => field.FieldNumber).DefaultIfEmpty().Max();
        proto.Append($"\nmessage {name} {{\n");
        foreach (var field in fields.OrderBy(field => Find(field)?.Index ?? int.MaxValue))
        {
            proto.Append($"{field.Comment}  {field.Type} {field.Name} = {Find(field)?.FieldNumber ?? ++last};\n");
        }

        proto.Append("}\n");

        FieldDescriptor? Find(ProtoField field) => compiled.FirstOrDefault(old => old.Name == field.Name);
    }

    private static bool IsMap(SpecField field) => field.Path.Split('.')[^1] == ParameterPath.AnyName;

    private static ProtoField Declare(SpecField field) =>
        IsMap(field)
            ? new($"map<string, {_protoTypes[field.Type!]}>", field.Path.Split('.')[0], Comment(field))
            : new($"optional {_protoTypes[field.Type!]}", field.Path.Split('.')[^1], Comment(field));

    private static string MessageName(string group) => $"{char.ToUpperInvariant(group[0])}{group[1..]}Spec";

    private static string Comment(SpecField field)
    {
        var values = UploadFields.Contains($"trial.{field.Path}")
            ? "Give NAME@sha256:HASH, with the hash from TransferService, instead of a file's path."
            : $"Values: {field.Rule.Allowed}.";
        var byDefault = field.Default is null ? "" : $" Default: {field.Default.Text}.";
        var only = field.When is null ? "" : $"  // Only {field.When.Text}.\n";
        return $"  // {field.Help}\n  // {values}{byDefault}\n{only}";
    }

    private sealed record ProtoField(string Type, string Name, string Comment);
}
