using System.Reflection;
using DivCo.Formats;
using DivCo.Platform;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Torch;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>A user's module class that fits its role. Finding it runs none of the user's code, and needs no libtorch.</summary>
internal sealed class NetworkClass
{
    /// <exception cref="TrainingConfigException">The class can't be loaded, or doesn't fit the role.</exception>
    public NetworkClass(NetworkAssembly assembly, NetworkRole role, string name)
    {
        Name = name;
        Role = role;
        try
        {
            Constructor = ChooseConstructor(assembly.Load(name));
        }
        catch (Exception e) when (e is IOException or TypeLoadException or BadImageFormatException)
        {
            throw Refuse(
                $"can't be loaded ({e.Message.Trim()}); build it for .NET 11 and TorchSharp 0.107 or earlier, and put its dependencies beside it"
            );
        }
    }

    /// <summary>The name in the sweep file.</summary>
    public string Name { get; }

    public NetworkRole Role { get; }

    public Type Type => Constructor.DeclaringType!;

    /// <summary>The public constructor with the most parameters.</summary>
    public ConstructorInfo Constructor { get; }

    /// <summary>Returns the classes of a trial's own networks.</summary>
    /// <exception cref="TrainingConfigException">This process lacks one, or it doesn't fit its role.</exception>
    public static IEnumerable<NetworkClass> List(ModelConfig model) =>
        NetworkRole.All.Where(role => role.FindClass(model) is not null).Select(role => Open(model, role));

    /// <summary>Returns the class of one of a trial's own networks.</summary>
    /// <inheritdoc cref="List" path="/exception"/>
    public static NetworkClass Open(ModelConfig model, NetworkRole role) =>
        new(NetworkFolder.Open(model), role, role.FindClass(model)!);

    /// <summary>Calls the constructor.</summary>
    public nn.Module Create(object?[] arguments) =>
        (nn.Module)Constructor.Invoke(BindingFlags.DoNotWrapExceptions, binder: null, arguments, culture: null);

    /// <summary>Calls a method of the user's. Its exceptions pass unchanged.</summary>
    public static object? Invoke(MethodInfo method, nn.Module module, object[] arguments) =>
        method.Invoke(module, BindingFlags.DoNotWrapExceptions, binder: null, arguments, culture: null);

    /// <summary>Runs the user's code. Its exception ends the trial, unless the device has caused it.</summary>
    /// <param name="describe">Returns what the code was doing, as in "in its constructor".</param>
    /// <exception cref="TrainingConfigException">The code has thrown. The message has its stack trace.</exception>
    public T Run<T>(ComputeDevice device, Func<string> describe, Func<T> code)
    {
        try
        {
            return code();
        }
        catch (Exception e) when (TorchError.FindOutOfMemory(e) is null)
        {
            device.ThrowIfLost();
            var cause = e is TypeInitializationException { InnerException: { } inner } ? inner : e;
            var headline =
                $"trial.{Role.Path}: {Name} threw {cause.GetType().Name} {describe()}: {TorchError.Describe(cause)}{Advise(cause)}";
            throw new TrainingConfigException(string.Join('\n', ListFrames(cause).Prepend(headline)));
        }
    }

    /// <param name="reason">Completes a sentence about the class.</param>
    public TrainingConfigException Refuse(string reason) => new($"trial.{Role.Path}: {Name} {reason}.");

    /// <summary>Lists the lines of a stack trace, without divco's own calls and their reflection.</summary>
    private static IEnumerable<string> ListFrames(Exception error)
    {
        string[] reflection = [" System.Reflection.", " System.RuntimeMethodHandle.", " InvokeStub_"];
        return (error.StackTrace ?? "")
            .Split('\n')
            .TakeWhile(frame => !frame.Contains($" {typeof(NetworkClass).Namespace}.", StringComparison.Ordinal))
            .Where(frame => !Array.Exists(reflection, name => frame.Contains(name, StringComparison.Ordinal)));
    }

    /// <summary>Explains an error that the user's code doesn't have in a plain loop without dispose scopes. Empty for all others.</summary>
    private static string Advise(Exception error) =>
        error.Message.StartsWith("Tensor invalid", StringComparison.Ordinal)
            ? " divco disposes all tensors that a call creates; create those that you keep in the constructor, and change them in place, as with copy_."
            : "";

    private ConstructorInfo ChooseConstructor(List<Type> types)
    {
        if (types is not [var type])
        {
            throw Refuse(
                types is []
                    ? "isn't in the sweep's assembly; start a new sweep"
                    : $"may mean {CountText.List(types.ConvertAll(one => one.FullName!))}; add the namespace"
            );
        }

        if (!Role.Fits(type))
        {
            throw Refuse($"derives from {Format(type.BaseType ?? typeof(object))}; {Role.Signature}");
        }

        return type.GetConstructors().Where(_ => !type.IsAbstract).MaxBy(one => one.GetParameters().Length)
            ?? throw Refuse("is abstract, or has no public constructor; give it one");
    }

    private static string Format(Type type) =>
        type.IsGenericType
            ? $"{type.Name.Split('`')[0]}<{string.Join(", ", type.GenericTypeArguments.Select(Format))}>"
            : type.Name;
}
