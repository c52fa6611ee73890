using System.Text.Json;
using System.Text.Json.Serialization;

namespace DivCo.Children;

/// <summary>The order in which a child adds numbered vectors. In JSON, it's a number or nested pairs, such as [[0, 1], [2, 3]].</summary>
[JsonConverter(typeof(Converter))]
public abstract record SumOrder
{
    public sealed record Leaf(int Number) : SumOrder;

    public sealed record Pair(SumOrder Left, SumOrder Right) : SumOrder;

    private sealed class Converter : JsonConverter<SumOrder>
    {
        public override SumOrder Read(ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options) =>
            throw new NotSupportedException("Only the server chooses the order of a sum.");

        public override void Write(Utf8JsonWriter writer, SumOrder value, JsonSerializerOptions options)
        {
            switch (value)
            {
                case Leaf leaf:
                    writer.WriteNumberValue(leaf.Number);
                    break;
                case Pair pair:
                    writer.WriteStartArray();
                    Write(writer, pair.Left, options);
                    Write(writer, pair.Right, options);
                    writer.WriteEndArray();
                    break;
            }
        }
    }
}
