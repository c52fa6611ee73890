using System.Text.Json.Serialization;

namespace DivCo.Engine.Diagnosis;

/// <summary>The fate of an update. All workers have the same sum of the shards, so they agree on it without a message.</summary>
[JsonConverter(typeof(JsonStringEnumConverter<UpdateOutcome>))]
public enum UpdateOutcome
{
    [JsonStringEnumMemberName("applied")]
    Applied,

    /// <summary>Skipped, because the gradient's norm isn't finite in float32. Its square would overflow in Adam too.</summary>
    [JsonStringEnumMemberName("bad_gradient")]
    BadGradient,

    /// <summary>Skipped, because a buffer would get a NaN or an infinity. The gradient is finite.</summary>
    [JsonStringEnumMemberName("bad_buffers")]
    BadBuffers,
}
