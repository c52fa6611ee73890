using System.Collections.Concurrent;
using System.Reflection;
using System.Text.Json;
using System.Text.Json.Serialization;
using DivCo.Formats;
using Microsoft.Win32.SafeHandles;

namespace DivCo.Children;

/// <summary>
/// A message to a child. It calls the method that has the record's name, with the properties as keyword arguments, all in snake case. The class
/// around the record names the role that has this method.
/// </summary>
/// <remarks>
/// <c>tests/generate</c> writes <c>divco/_core/messages.py</c> from these records. A <see cref="SafeFileHandle"/> among a request's own
/// properties arrives as an open file, which the child closes after the call.
/// </remarks>
public abstract record ChildRequest
{
    private static readonly ConcurrentDictionary<Type, Declaration> _declarations = [];

    /// <summary>The format of requests and answers.</summary>
    public static JsonSerializerOptions Json { get; } =
        new()
        {
            PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
            NumberHandling = JsonNumberHandling.AllowNamedFloatingPointLiterals,
            RespectRequiredConstructorParameters = true,
            Converters =
            {
                new JsonStringEnumConverter(JsonNamingPolicy.SnakeCaseLower, allowIntegerValues: false),
                new FileConverter(),
            },
            TypeInfoResolver = UntrustedJson.WithoutNulls,
        };

    [JsonIgnore]
    public string MessageName => Declared.Name;

    private Declaration Declared => _declarations.GetOrAdd(GetType(), Declare);

    /// <summary>Returns the name that a request, a property or a value of an enum has in Python.</summary>
    public static string ToPython(string name) => JsonNamingPolicy.SnakeCaseLower.ConvertName(name);

    /// <summary>Returns the request's open files, by the names of their arguments.</summary>
    public Dictionary<string, SafeFileHandle> ListFiles()
    {
        Dictionary<string, SafeFileHandle> files = [];
        foreach (var property in Declared.Files)
        {
            if (property.GetValue(this) is SafeFileHandle file)
            {
                files[ToPython(property.Name)] = file;
            }
        }

        return files;
    }

    private static Declaration Declare(Type type) =>
        new(
            ToPython(type.Name),
            Array.FindAll(type.GetProperties(), one => one.PropertyType == typeof(SafeFileHandle))
        );

    private sealed record Declaration(string Name, PropertyInfo[] Files);

    /// <summary>Writes null for a file, because files travel beside the text.</summary>
    private sealed class FileConverter : JsonConverter<SafeFileHandle>
    {
        public override SafeFileHandle Read(
            ref Utf8JsonReader reader,
            Type typeToConvert,
            JsonSerializerOptions options
        ) => throw new NotSupportedException("An answer can't carry a file.");

        public override void Write(Utf8JsonWriter writer, SafeFileHandle value, JsonSerializerOptions options) =>
            writer.WriteNullValue();
    }
}

/// <summary>A request whose method returns a result.</summary>
public abstract record ChildRequest<TAnswer> : ChildRequest
    where TAnswer : class;

/// <summary>A request on which the result of a step depends, so that <see cref="StepRecording"/> must keep it.</summary>
internal interface IReplayed;
