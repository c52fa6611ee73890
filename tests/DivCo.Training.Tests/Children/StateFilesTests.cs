using DivCo.Children;
using DivCo.Engine.Checkpoints;

namespace DivCo.Training.Tests.Children;

public sealed class StateFilesTests
{
    private static readonly TensorForm[] _mixed =
    [
        new("a", "BOOL", [3]),
        new("b", "BF16", [3]),
        new("d", "I64", []),
        new("c", "F64", [0, 2]),
    ];

    [Fact]
    public void Every_tensor_is_aligned_and_their_order_makes_no_difference()
    {
        using var file = TensorFile.Create(_mixed);
        using var reversed = TensorFile.Create(_mixed.Reverse());
        var start = file.Entries[0].Offset;
        Assert.Equal(0, start % 8);
        Assert.Equal(
            [("c", 0), ("d", 0), ("b", 8), ("a", 14)],
            file.Entries.Select(one => (one.Name, (int)(one.Offset - start)))
        );
        Assert.Equal(file.Sha256, reversed.Sha256);
    }

    [Theory]
    [InlineData("a", "F32", 1, "two")]
    [InlineData("e", "C128", 1, "C128")]
    [InlineData("e\"", "F32", 1, "ASCII")]
    [InlineData("e", "F32", -1, "shape")]
    [InlineData("e", "F32", 1L << 62, "shape")]
    public void A_child_cannot_list_an_impossible_tensor(string name, string type, long size, string cause)
    {
        var error = Assert.Throws<InvalidDataException>(() => TensorFile.Create([.. _mixed, new(name, type, [size])]));
        Assert.Mentions(error.Message, cause);
    }

    [Fact]
    public void A_step_s_tensor_may_be_longer_than_an_array()
    {
        using var file = TensorFile.Create([new("a", "F32", [1L << 32]), new("b", "F32", [1 << 16, 1 << 16])]);
        Assert.Equal(1L << 34, file.Entries[1].Offset - file.Entries[0].Offset);

        using var content = file.File.OpenRead();
        Assert.All(Safetensors.ReadHeader(content, file.Bytes, anyType: true), one =>
            Assert.Equal(1L << 34, one.Bytes)
        );
        content.Position = 0;
        Assert.Throws<InvalidDataException>(() => Safetensors.Read(content, file.Bytes));
    }

    [Fact]
    public void A_built_in_task_still_reads_only_float32()
    {
        using var file = TensorFile.Create(_mixed);
        using var content = file.File.OpenRead();
        Assert.Mentions(
            Assert.Throws<InvalidDataException>(() => Safetensors.Read(content, file.Bytes)).Message,
            "F64"
        );
    }

    [Fact]
    public void A_transfer_with_any_changed_or_missing_byte_is_refused_or_has_another_hash()
    {
        using var sent = new StateFiles(TensorFile.Create(_mixed), TensorFile.Create([new("m", "F32", [2])]));
        byte[] bytes = [.. sent.Encode().SelectMany(piece => piece.ToArray())];
        Assert.Equal(sent.Bytes, bytes.Length);
        Assert.Equal(sent.Sha256(7), Receive(bytes));
        for (var i = 0; i < bytes.Length; i++)
        {
            byte[] changed = [.. bytes];
            changed[i] ^= 0x81;
            Assert.NotEqual(sent.Sha256(7), Receive(changed));
            Assert.Null(Receive(bytes[..i]));
        }

        static string? Receive(byte[] bytes)
        {
            try
            {
                using var received = StateFiles.Read(new MemoryStream(bytes), bytes.Length);
                return received.Sha256(7);
            }
            catch (InvalidDataException)
            {
                return null;
            }
        }
    }

    [Fact]
    public void A_child_cannot_shrink_a_file_that_the_server_has_mapped()
    {
        using var file = new SharedFile(4096);
        Assert.ThrowsAny<Exception>(() => RandomAccess.SetLength(file.Handle, 0));
        Assert.Equal(4096, file.Length);
    }
}
