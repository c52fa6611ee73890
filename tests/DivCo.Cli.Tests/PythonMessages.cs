using System.Reflection;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using DivCo.Children;
using Microsoft.Win32.SafeHandles;

namespace DivCo.Cli.Tests;

/// <summary>The generator of <c>divco/_core/messages.py</c>. It reads the serializer's own contracts, and writes Ruff's layout.</summary>
internal sealed class PythonMessages
{
    private const int Width = 120;

    private const string Header = """"
        """The messages between a server and its child: a Protocol for each role, with a method for each request.

        tests/generate writes this file from src/DivCo.Children/Messages, which explains each field. Don't edit it.
        """

        from collections.abc import Callable
        from typing import Any, Literal, Protocol, TypedDict

        File = int
        SumOrder = int | list["SumOrder"]
        """";

    private readonly Dictionary<Type, string> _names = new()
    {
        [typeof(string)] = "str",
        [typeof(bool)] = "bool",
        [typeof(int)] = "int",
        [typeof(long)] = "int",
        [typeof(ulong)] = "int",
        [typeof(double)] = "float",
        [typeof(object)] = "Any",
        [typeof(JsonElement)] = "Any",
        [typeof(SafeFileHandle)] = "File",
        [typeof(SumOrder)] = "SumOrder",
    };

    private readonly NullabilityInfoContext _nullability = new();

    /// <summary>The definitions so far. Each comes after those that it uses.</summary>
    private readonly List<string> _blocks = [Header];

    public static string Generate() => new PythonMessages().DefineAll();

    private static string NameMessage(Type request) => ChildRequest.ToPython(request.Name);

    private static string NameRole(Type role) => ChildRequest.ToPython(role.Name[..^"Role".Length]);

    private static string FormatHandler(Type request)
    {
        var role = request.DeclaringType!;
        var owner = role == typeof(SetupRole) ? "child" : $"child.{NameRole(role)}";
        return $"\"{NameMessage(request)}\": lambda child: {owner}.{NameMessage(request)}";
    }

    private static string FormatLiteral(string name, IEnumerable<string> values) =>
        FormatList($"{name} = Literal[", [.. values.Select(value => $"\"{value}\"")], "]");

    /// <summary>Returns one line if the items fit into it, and otherwise a line for each.</summary>
    private static string FormatList(string start, List<string> items, string end, string indent = "")
    {
        var line = $"{indent}{start}{string.Join(", ", items)}{end}";
        var lines = items.Select(item => $"{indent}    {item},\n");
        return line.Length <= Width ? line : $"{indent}{start}\n{string.Concat(lines)}{indent}{end}";
    }

    private string DefineAll()
    {
        List<Type> requests =
        [
            .. from type in typeof(ChildRequest).Assembly.GetTypes()
            where type.IsSubclassOf(typeof(ChildRequest)) && !type.IsAbstract
            select type,
        ];
        requests.Sort((one, other) => string.CompareOrdinal(one.FullName, other.FullName));
        Assert.Distinct(requests.Select(NameMessage));

        _blocks.Add(FormatLiteral("Name", requests.Select(NameMessage)));
        Define(typeof(Envelope));
        Define(typeof(Reply<object>));
        Define(typeof(RecordedMessage));

        var roles = requests.ToLookup(request => request.DeclaringType!);
        foreach (var role in roles)
        {
            _blocks.Add($"class {role.Key.Name}(Protocol):\n{string.Join("\n\n", role.Select(FormatMethod))}");
        }

        var properties =
            from role in roles
            where role.Key != typeof(SetupRole)
            select $"    @property\n    def {NameRole(role.Key)}(self) -> {role.Key.Name}: ...";
        _blocks.Add($"class Child({nameof(SetupRole)}, Protocol):\n{string.Join("\n\n", properties)}");

        const string Handlers = "HANDLERS: dict[Name, Callable[[Child], Callable[..., object]]] = {";
        _blocks.Add(FormatList(Handlers, requests.ConvertAll(FormatHandler), "}"));
        return string.Join("\n\n\n", _blocks) + "\n";
    }

    private string FormatMethod(Type request)
    {
        var fields = ListFields(request);
        List<string> parameters = fields.Count == 0 ? ["self"] : ["self", "*", .. fields];
        var answer = request.BaseType!.GenericTypeArguments is [var type] ? FormatType(type, nulls: null) : "None";
        return FormatList($"def {NameMessage(request)}(", parameters, $") -> {answer}: ...", indent: "    ");
    }

    /// <summary>Returns "name: type" for each property that isn't computed.</summary>
    private List<string> ListFields(Type record) =>
        [
            .. from field in ChildRequest.Json.GetTypeInfo(record).Properties
            where field.Set is not null
            select $"{field.Name}: {FormatType((PropertyInfo)field.AttributeProvider!)}",
        ];

    private string FormatType(PropertyInfo property)
    {
        var isMessage = property.DeclaringType == typeof(Envelope) || property.DeclaringType == typeof(RecordedMessage);
        return isMessage && property.Name == nameof(Envelope.Name)
            ? "Name"
            : FormatType(property.PropertyType, _nullability.Create(property));
    }

    /// <param name="nulls">Null if no part of the type may be null.</param>
    private string FormatType(Type type, NullabilityInfo? nulls)
    {
        var contract = ChildRequest.Json.GetTypeInfo(Nullable.GetUnderlyingType(type) ?? type);
        var elements = nulls?.ElementType ?? nulls?.GenericTypeArguments.LastOrDefault();
        var name = contract.Kind switch
        {
            JsonTypeInfoKind.Enumerable => $"list[{FormatType(contract.ElementType!, elements)}]",
            JsonTypeInfoKind.Dictionary => $"dict[str, {FormatType(contract.ElementType!, elements)}]",
            _ => Define(contract.Type),
        };
        return nulls?.ReadState == NullabilityState.Nullable ? $"{name} | None" : name;
    }

    /// <summary>Returns the name of a type in Python. Adds its definition at its first use.</summary>
    private string Define(Type type)
    {
        if (!_names.TryGetValue(type, out var name))
        {
            name = type.Name.Split('`')[0];
            _names[type] = name;
            _blocks.Add(FormatDefinition(name, type));
        }

        return name;
    }

    private string FormatDefinition(string name, Type type)
    {
        if (type.IsEnum)
        {
            return FormatLiteral(name, Enum.GetNames(type).Select(ChildRequest.ToPython));
        }

        var contract = ChildRequest.Json.GetTypeInfo(type);
        Assert.True(
            contract.Kind == JsonTypeInfoKind.Object,
            $"{type} has no name in Python; add it to {nameof(PythonMessages)}"
        );
        return $"class {name}(TypedDict):\n    {string.Join("\n    ", ListFields(type))}";
    }
}
