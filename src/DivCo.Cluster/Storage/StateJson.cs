using System.Text.Json;
using System.Text.Json.Serialization;
using DivCo.Api.V1;
using DivCo.Formats;
using Google.Protobuf;

namespace DivCo.Cluster.Storage;

/// <summary>
/// JSON options of all stored state. Names are in snake_case, enums are stored by name, NaN is allowed, and unknown members are skipped. Protobuf
/// messages are stored in protobuf's own JSON.
/// </summary>
internal static class StateJson
{
    public static readonly JsonSerializerOptions Options = new()
    {
        PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
        NumberHandling = JsonNumberHandling.AllowNamedFloatingPointLiterals,
        DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingNull,
        Converters = { new JsonStringEnumConverter(allowIntegerValues: false), new ProtobufJsonConverter() },
    };

    /// <summary>The same options for <see cref="UntrustedJson"/>.</summary>
    public static readonly JsonSerializerOptions ForFiles = new(Options)
    {
        TypeInfoResolver = UntrustedJson.WithoutNulls,
    };
}

/// <summary>
/// Converter for protobuf messages inside stored state. Writes protobuf's JSON with the field names of the .proto file, and skips unknown fields.
/// </summary>
internal sealed class ProtobufJsonConverter : JsonConverterFactory
{
    public override bool CanConvert(Type type) => type.IsClass && typeof(IMessage).IsAssignableFrom(type);

    public override JsonConverter CreateConverter(Type type, JsonSerializerOptions options) =>
        (JsonConverter)Activator.CreateInstance(typeof(MessageConverter<>).MakeGenericType(type))!;

    private sealed class MessageConverter<T> : JsonConverter<T>
        where T : class, IMessage, new()
    {
        private static readonly JsonFormatter Formatter = new(
            JsonFormatter.Settings.Default.WithPreserveProtoFieldNames(true)
        );
        private static readonly JsonParser Parser = new(JsonParser.Settings.Default.WithIgnoreUnknownFields(true));

        public override T? Read(ref Utf8JsonReader reader, Type type, JsonSerializerOptions options)
        {
            using var json = JsonDocument.ParseValue(ref reader);
            try
            {
                return (T)Parser.Parse(json.RootElement.GetRawText(), new T().Descriptor);
            }
            catch (InvalidProtocolBufferException reason)
            {
                throw new JsonException($"{typeof(T).Name}: {reason.Message}", reason);
            }
        }

        public override void Write(Utf8JsonWriter writer, T value, JsonSerializerOptions options) =>
            writer.WriteRawValue(Formatter.Format(value));
    }
}

/// <summary>A serialized protobuf message, sent between grains.</summary>
[GenerateSerializer(GenerateFieldIds = GenerateFieldIds.PublicProperties), Immutable]
public readonly record struct MessageBytes(byte[] Bytes);

/// <summary>Orleans converter that sends a protobuf message in protobuf's binary format.</summary>
public abstract class MessageConverter<T>(MessageParser<T> parser) : IConverter<T, MessageBytes>
    where T : IMessage<T>
{
    public T ConvertFromSurrogate(in MessageBytes surrogate) => parser.ParseFrom(surrogate.Bytes);

    public MessageBytes ConvertToSurrogate(in T value) => new(value.ToByteArray());
}

[RegisterConverter]
public sealed class TrialConverter() : MessageConverter<Trial>(Trial.Parser);

[RegisterConverter]
public sealed class TrialEventConverter() : MessageConverter<TrialEvent>(TrialEvent.Parser);

[RegisterConverter]
public sealed class TrialSkipConverter() : MessageConverter<TrialSkip>(TrialSkip.Parser);

[RegisterConverter]
public sealed class ListTrialsRequestConverter() : MessageConverter<ListTrialsRequest>(ListTrialsRequest.Parser);

[RegisterConverter]
public sealed class ListTrialsResponseConverter() : MessageConverter<ListTrialsResponse>(ListTrialsResponse.Parser);

[RegisterConverter]
public sealed class SweepConverter() : MessageConverter<Sweep>(Sweep.Parser);

[RegisterConverter]
public sealed class SweepSpecConverter() : MessageConverter<SweepSpec>(SweepSpec.Parser);

[RegisterConverter]
public sealed class TrialSpecConverter() : MessageConverter<TrialSpec>(TrialSpec.Parser);

[RegisterConverter]
public sealed class EarlyTerminateConverter() : MessageConverter<EarlyTerminate>(EarlyTerminate.Parser);

[RegisterConverter]
public sealed class MetricConverter() : MessageConverter<Metric>(Metric.Parser);

[RegisterConverter]
public sealed class ResourcesConverter() : MessageConverter<Resources>(Resources.Parser);

[RegisterConverter]
public sealed class DeleteTrialsRequestConverter() : MessageConverter<DeleteTrialsRequest>(DeleteTrialsRequest.Parser);

[RegisterConverter]
public sealed class ExtendRequestConverter() : MessageConverter<ExtendRequest>(ExtendRequest.Parser);

[RegisterConverter]
public sealed class CheckpointConverter() : MessageConverter<Checkpoint>(Checkpoint.Parser);

[RegisterConverter]
public sealed class ExtensionPlanConverter() : MessageConverter<ExtensionPlan>(ExtensionPlan.Parser);
