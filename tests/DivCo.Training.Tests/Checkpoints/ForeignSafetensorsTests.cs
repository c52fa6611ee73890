using System.Text;
using DivCo.Engine.Checkpoints;

namespace DivCo.Training.Tests.Checkpoints;

/// <summary>The safetensors files that users write with other libraries.</summary>
public sealed class ForeignSafetensorsTests
{
    private const string OneAndTwo = "0000803F00000040";

    [Theory]
    [InlineData("""{"__metadata__":{"format":"pt"},"a":{"dtype":"F32","shape":[2],"data_offsets":[0,8]}}""", OneAndTwo)]
    [InlineData(
        """{ "é": {"shape": [1, 2], "dtype": "F32", "data_offsets": [0, 8]}, "__metadata__": null } """,
        OneAndTwo
    )]
    [InlineData(
        """{"a":{"dtype":"F32","shape":[],"data_offsets":[4,8]},"b":{"dtype":"F32","shape":[1],"data_offsets":[0,4]}}""",
        OneAndTwo
    )]
    [InlineData("""{"a":{"dtype":"F64","shape":[2],"data_offsets":[0,16]}}""", "000000000000F03F0000000000000040")]
    [InlineData("""{"a":{"dtype":"F16","shape":[2],"data_offsets":[0,4]}}""", "003C0040")]
    [InlineData("""{"a":{"dtype":"BF16","shape":[2],"data_offsets":[0,4]}}""", "803F0040")]
    public void Any_valid_header_is_read(string header, string data) =>
        Assert.Equal([1f, 2f], Read(Create(header, data)).SelectMany(tensor => tensor.Values.ToArray()));

    [Theory]
    [InlineData("""{"a":{"dtype":"F32","shape":[2]}}""", "data_offsets")]
    [InlineData("""{"a":{"dtype":"F32","shape":[3],"data_offsets":[0,8]}}""", "shape")]
    [InlineData("""{"a":{"dtype":"F32","shape":[3],"data_offsets":[0,12]}}""", "[0,12]")]
    [InlineData("""{"a":{"dtype":"F32","shape":[1],"data_offsets":[0,4]}}""", "8 follow")]
    [InlineData("""{"a":{"dtype":"I32","shape":[2],"data_offsets":[0,8]}}""", "I32")]
    public void A_refusal_names_the_fault_and_no_type_of_the_program(string header, string fault)
    {
        var message = Assert.Throws<InvalidDataException>(() => Read(Create(header, OneAndTwo))).Message;
        Assert.Mentions(message, fault);
        Assert.DoesNotMatch(@"System\.|DivCo\.", message);
    }

    [Fact]
    public void A_damaged_file_is_read_or_refused()
    {
        var sound = Create("""{"a":{"dtype":"F32","shape":[2],"data_offsets":[0,8]}}""", OneAndTwo);
        Assert.All(Enumerable.Range(0, 500), seed =>
            Assert.True(Record.Exception(() => Read(Damage.Apply(sound, seed))) is null or InvalidDataException)
        );
    }

    private static IReadOnlyList<TensorRecord> Read(byte[] file) => ForeignSafetensors.Read(new MemoryStream(file));

    private static byte[] Create(string header, string data)
    {
        var json = Encoding.UTF8.GetBytes(header);
        return [.. BitConverter.GetBytes((long)json.Length), .. json, .. Convert.FromHexString(data)];
    }
}
