using System.Reflection;
using System.Text.Json;
using System.Text.Json.Serialization;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Value = Google.Protobuf.WellKnownTypes.Value;

namespace DivCo.Tasks.Gan;

/// <summary>
/// The values for the constructor of a user's network. A parameter gets the first of these that exists: the trial's argument <c>generator.NAME</c>
/// or <c>discriminator.NAME</c>, its argument <c>NAME</c>, a size of the task with that name, and its own default. Case and underscores don't count.
/// </summary>
/// <param name="classes">Number of classes. Null if conditions are images.</param>
internal sealed class ConstructorArguments(NetworkClass network, TrainingConfig config, long? classes)
{
    private static readonly JsonSerializerOptions _json = new()
    {
        PropertyNameCaseInsensitive = true,
        UnmappedMemberHandling = JsonUnmappedMemberHandling.Disallow,
        Converters = { new JsonStringEnumConverter(JsonNamingPolicy.SnakeCaseLower, allowIntegerValues: false) },
    };

    /// <summary>Returns the parameters of a network that the trial's argument with this name reaches.</summary>
    public static IEnumerable<ParameterInfo> ListReached(NetworkClass network, string argument) =>
        network.Constructor.GetParameters().Where(one => ListNames(network, one).Any(name => AreAlike(name, argument)));

    public static bool IsWhole(ParameterInfo parameter) =>
        Type.GetTypeCode(GetValueType(parameter)) is >= TypeCode.SByte and <= TypeCode.UInt64;

    /// <summary>Returns new values for all parameters.</summary>
    /// <param name="device">The value of a parameter of its type. Null to only check the others.</param>
    /// <exception cref="TrainingConfigException">A parameter has no value, or one of another type.</exception>
    public object?[] Create(TorchSharp.torch.Device? device) =>
        Array.ConvertAll(network.Constructor.GetParameters(), parameter =>
            parameter.ParameterType == typeof(TorchSharp.torch.Device) ? device : Choose(parameter)
        );

    private static Type GetValueType(ParameterInfo parameter) =>
        Nullable.GetUnderlyingType(parameter.ParameterType) ?? parameter.ParameterType;

    private static string[] ListNames(NetworkClass network, ParameterInfo parameter) =>
        [$"{network.Role.Name}.{parameter.Name}", parameter.Name!];

    private static bool AreAlike(string one, string other) =>
        one.Replace("_", "").Equals(other.Replace("_", ""), StringComparison.OrdinalIgnoreCase);

    private object? Choose(ParameterInfo parameter)
    {
        var given =
            from name in ListNames(network, parameter)
            from argument in config.Spec.Arguments.OrderBy(one => one.Key, StringComparer.Ordinal)
            where AreAlike(name, argument.Key)
            select argument.Value;
        var sizes = ListSizes();
        var size = sizes.FirstOrDefault(one => AreAlike(one.Key, parameter.Name!)).Value;
        return (given.FirstOrDefault() ?? size) switch
        {
            { } value => Convert(value, parameter),
            _ when parameter.HasDefaultValue => Type.Missing,
            _ when parameter.Name == "name" && parameter.ParameterType == typeof(string) => network.Role.Name,
            _ => throw network.Refuse(
                $"has no value for the parameter {parameter.Name} of its constructor; set trial.arguments.{parameter.Name}, give it a default, "
                    + $"or rename it to one that divco fills in: {string.Join(", ", sizes.Keys)}"
            ),
        };
    }

    private Dictionary<string, Value> ListSizes()
    {
        var model = config.Model;
        var (height, width) = (model.ImageSize.Height, model.ImageSize.Width);
        (string Name, long? Size)[] sizes =
        [
            ("latentDim", model.LatentDim),
            ("channels", model.Channels),
            ("classes", classes),
            ("inputChannels", classes is null ? model.InputChannels : null),
            ("imageSize", height == width ? height : null),
            ("imageHeight", height),
            ("imageWidth", width),
        ];
        return sizes
            .Where(one => one.Size is not null)
            .ToDictionary(one => one.Name, one => Value.ForNumber(one.Size!.Value));
    }

    private object? Convert(Value value, ParameterInfo parameter)
    {
        var type = GetValueType(parameter);
        try
        {
            return ArgumentValue.ToJson(value).Deserialize(parameter.ParameterType, _json);
        }
        catch (Exception e) when (e is JsonException or NotSupportedException or InvalidOperationException)
        {
            var expected = type.IsEnum
                ? $"one of {string.Join(", ", Enum.GetNames(type))}"
                : $"a value of type {type.Name}";
            throw network.Refuse(
                $"expects {expected} for the parameter {parameter.Name} of its constructor, but gets {Violation.Shorten(ArgumentValue.Format(value))}; "
                    + $"change trial.arguments.{parameter.Name}"
            );
        }
    }
}
