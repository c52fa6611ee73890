using System.Collections;
using System.Reflection;
using System.Runtime.CompilerServices;
using DivCo.Cluster.Trials;
using Google.Protobuf;
using Microsoft.Extensions.DependencyInjection;
using Orleans.Serialization;

namespace DivCo.Cluster.Tests.Storage;

/// <summary>Orleans chooses the members of a message by itself, and silently leaves out those that it can't set.</summary>
public sealed class GrainMessageTests
{
    [Fact]
    public void Every_field_of_every_message_reaches_another_server()
    {
        var product = typeof(TrialState).Assembly;
        using var services = new ServiceCollection()
            .AddSerializer(builder => builder.AddAssembly(product))
            .BuildServiceProvider();
        var serializer = services.GetRequiredService<Serializer>();
        var messages = product
            .GetTypes()
            .Where(type =>
                type.IsDefined(typeof(GenerateSerializerAttribute)) && type is { IsClass: true, IsAbstract: false }
            )
            .Where(type => type.GetMethod("<Clone>$") is not null)
            .ToList();
        Assert.Contains(typeof(TrialState), messages);

        var lost =
            from type in messages
            let received = serializer.Deserialize<object>(serializer.SerializeToArray(Create(type)))
            from field in GetFields(type)
            where field.GetValue(received) is var value && (value is null || value.Equals(GetDefault(field.FieldType)))
            select $"{type.Name}.{field.Name}";
        Assert.Empty(lost);
    }

    private static IEnumerable<FieldInfo> GetFields(Type? type) =>
        type is null
            ? []
            : type.GetFields(BindingFlags.Instance | BindingFlags.NonPublic | BindingFlags.DeclaredOnly)
                .Where(field => !field.IsDefined(typeof(NonSerializedAttribute)))
                .Concat(GetFields(type.BaseType));

    private static object? GetDefault(Type type) => type.IsValueType ? Activator.CreateInstance(type) : null;

    /// <summary>Creates a value in which no field has its default.</summary>
    private static object Create(Type type)
    {
        type = Nullable.GetUnderlyingType(type) ?? type;
        object[] samples = [TimeSpan.FromHours(1), DateTimeOffset.UnixEpoch, new Uri("http://a"), new byte[1]];
        if (samples.FirstOrDefault(type.IsInstanceOfType) is { } sample)
        {
            return sample;
        }

        if (type.IsEnum || type.IsAssignableTo(typeof(IConvertible)))
        {
            return type.IsEnum ? Enum.ToObject(type, 1) : Convert.ChangeType(1, type, provider: null);
        }

        if (type.IsArray || (type.IsInterface && type.GenericTypeArguments.Length == 1))
        {
            return Array.CreateInstance(type.GetElementType() ?? type.GenericTypeArguments[0], 0);
        }

        if (type.IsAssignableTo(typeof(IEnumerable)) || type.IsAssignableTo(typeof(IMessage)))
        {
            return Activator.CreateInstance(
                type.IsInterface ? typeof(Dictionary<,>).MakeGenericType(type.GenericTypeArguments) : type
            )!;
        }

        var message = RuntimeHelpers.GetUninitializedObject(type);
        GetFields(type).ToList().ForEach(field => field.SetValue(message, Create(field.FieldType)));
        return message;
    }
}
