//! Shorthands for implementing serde's `Serializer`.

/// Defines methods, each as `name(arguments) = result;`.
macro_rules! methods {
    ($self:ident -> $result:ty: $($name:ident$(<$generic:ident>)?($($argument:tt: $type:ty),*) = $body:expr;)+) => {
        $(fn $name$(<$generic: Serialize + ?Sized>)?($self, $($argument: $type),*) -> $result {
            $body
        })+
    };
}

/// Names the one type that serializes all compound values.
macro_rules! compound_types {
    ($type:ty) => {
        type SerializeSeq = $type;
        type SerializeTuple = $type;
        type SerializeTupleStruct = $type;
        type SerializeTupleVariant = $type;
        type SerializeMap = $type;
        type SerializeStruct = $type;
        type SerializeStructVariant = $type;
    };
}
